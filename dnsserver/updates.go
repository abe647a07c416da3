package dnsserver

import (
	"context"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
)

// atOnce is how many updates by UDP are made at one time: a handful of clients, who ask again.
const atOnce = 16

// isUpdate reports whether a message is an update that somebody may make.
func (s *Server) isUpdate(wire []byte) bool {
	return len(wire) >= headerSize && !isResponse(wire) && opcode(binary.BigEndian.Uint16(wire[2:])) == dns.OpcodeUpdate && len(s.handler.updates.Load().Keys) > 0
}

// update takes an update that came by UDP off its worker's hands: it may have to wait for other
// machines.
func (s *Server) update(m *datagram.Message, send func(reply []byte) error) {
	select {
	case s.updating <- struct{}{}:
	default:
		s.metrics.drop(overUDP, dropBusy)
		return
	}
	wire, source := slices.Clone(m.Data), m.From.Addr()
	s.updates.Go(func() {
		defer func() { <-s.updating }()
		if err := send(s.handler.handle(nil, wire, source, overUDP)); err != nil && !s.stopped() {
			s.metrics.drop(overUDP, dropSend)
		}
	})
}

// update makes the changes of an update, and returns nil if it is not signed by a key that is
// known, so that it is refused like any other.
func (h *handler) update(wire []byte) []byte {
	allowed := h.updates.Load()
	if len(allowed.Keys) == 0 {
		return nil
	}
	reply, result, err := update.Answer(context.Background(), allowed.Keys, h.zone.Load().name, wire, allowed.Apply)
	h.metrics.updates.WithLabelValues(result).Inc()
	switch {
	case reply == nil:
		h.log.Debug("update refused", "error", err) // anybody can send these
	case err != nil:
		h.log.Warn("failed to apply dynamic update", "result", result, "error", err)
	}
	return reply
}

// keyed packs the reply to a query that its sender has signed, and signs it, too, if the key is one for
// updates: their clients ask so for the zone of a name, and believe no other reply.
func (h *handler) keyed(buf, wire []byte, q *query, source netip.Addr, via transport) []byte {
	reply := h.packed(buf, wire, q, nil, source, via)
	if reply == nil {
		return nil
	}
	return update.Sign(h.updates.Load().Keys, wire, reply)
}
