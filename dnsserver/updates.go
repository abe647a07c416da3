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

// maxConcurrentUpdates limits concurrent UDP updates. Update clients are few, and they retry.
const maxConcurrentUpdates = 16

// isUpdate reports whether wire is a dynamic update and updates are enabled.
func (s *Server) isUpdate(wire []byte) bool {
	return len(wire) >= headerSize && !isResponse(wire) && opcode(binary.BigEndian.Uint16(wire[2:])) == dns.OpcodeUpdate && len(s.handler.updates.Load().Keys) > 0
}

// startUpdate handles a UDP update in a new goroutine, so that waiting for other servers does not block
// the worker.
func (s *Server) startUpdate(m *datagram.Message, send func(reply []byte) error) {
	select {
	case s.updating <- struct{}{}:
	default:
		s.metrics.drop(overUDP, dropBusy)
		return
	}
	wire, source := slices.Clone(m.Data), m.From.Addr()
	s.background.Go(func() {
		defer func() { <-s.updating }()
		if err := send(s.handler.handle(nil, wire, source, overUDP)); err != nil && !s.stopped() {
			s.metrics.drop(overUDP, dropSend)
		}
	})
}

// applyUpdate applies a dynamic update and returns the reply. It returns nil if updates are disabled or
// the message is unsigned or malformed; the caller then replies REFUSED.
func (h *handler) applyUpdate(wire []byte) []byte {
	allowed := h.updates.Load()
	if len(allowed.Keys) == 0 {
		return nil
	}
	reply, result, err := update.Answer(context.Background(), allowed.Keys, h.zone.Load().name, wire, allowed.Apply)
	h.metrics.updates.WithLabelValues(result).Inc()
	switch {
	case reply == nil:
		h.log.Debug("update refused", "error", err) // unauthenticated senders must not flood the log
	case err != nil:
		h.log.Warn("failed to apply dynamic update", "result", result, "error", err)
	}
	return reply
}

// replyWithTSIG answers a TSIG-signed query and signs the reply with the same key. Update clients send such
// queries to find a name's zone, and reject unsigned replies.
func (h *handler) replyWithTSIG(buf, wire []byte, q *query, source netip.Addr, via transport) []byte {
	reply := h.replySlowPath(buf, wire, q, nil, source, via)
	if reply == nil {
		return nil
	}
	return update.Sign(h.updates.Load().Keys, wire, reply)
}
