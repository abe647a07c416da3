package dnsserver

import (
	"encoding/binary"
	"net/netip"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
)

// prefetch announces the clients of a batch to the Answerer.
func (h *handler) prefetch(w *workerState, messages []datagram.Message) {
	if len(messages) < 2 {
		return
	}
	w.clients = w.clients[:0]
	for i := range messages {
		client := peekSubnet(messages[i].Data)
		if !client.IsValid() {
			client = messages[i].From.Addr()
		}
		w.clients = append(w.clients, client)
	}
	h.answerer.Prefetch(w.clients)
}

// peekSubnet returns the client subnet's address if the query has the usual layout, which is one question
// followed by OPT, or else the zero Addr. It does not validate the query, so the result is only a hint.
func peekSubnet(wire []byte) netip.Addr {
	const optSize, optionHeader = 11, 4 // OPT without its options; an option's code and length
	off, err := skipQuestion(wire, headerSize)
	if err != nil {
		return netip.Addr{}
	}
	for off += optSize; off+optionHeader <= len(wire); {
		code, data := binary.BigEndian.Uint16(wire[off:]), off+optionHeader
		if off = data + int(binary.BigEndian.Uint16(wire[off+2:])); code == dns.EDNS0SUBNET && off <= len(wire) {
			subnet, _ := parseECS(wire[data:off]) // zero if malformed
			return subnet.client.Addr()
		}
	}
	return netip.Addr{}
}
