package gateway

import (
	"cmp"
	"net"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
)

// A request that a client's proxy moves is billed by the region that finishes it, whose input includes the text so far.
// The first region therefore waives its tokens, but only if it knows by itself that it has failed the request. They
// count toward the limits per minute and day in any case.

// movedReason is the reason in a record whose tokens were waived.
const movedReason = "moved"

// mover is a client that can move its request to another region.
type mover struct {
	socket net.Conn  // nil if it is unknown
	billed time.Time // when the previous record of its gRPC stream was made, or zero
}

// moverOf returns the client of r if it claims to be a mover, and otherwise nil.
func moverOf(r *http.Request) *mover {
	if r.Header[resumeoffer.Header] == nil || r.Header[spillHeader] != nil {
		return nil
	}
	return &mover{socket: guard.Socket(r.Context())}
}

// mayWaive reports whether the request's records must wait until it is known whether the response has arrived.
func (g *Gateway) mayWaive(inbound *requestState) bool {
	return inbound.mover != nil && inbound.background == nil && g.opts.Lost != nil
}

// billUnlessMoved bills a mover's record in the background. Its amounts stay reserved until then.
func (g *Gateway) billUnlessMoved(inbound *requestState, payer accounts.Payer, rec usage.Record) {
	key := inbound.key.Label()
	model := g.modelLabel(inbound)
	handedBack := inbound.rec.HandedBack
	begun := cmp.Or(inbound.mover.billed, inbound.begun)
	held := g.accounts.Hold(g.opts.Now(), payer, &rec)
	inbound.mover.billed = rec.Time // one outage must not waive the rest of a stream that lasts for hours
	written := rec.Outcome == usage.Served || rec.Outcome == usage.Open
	g.background.start(func() {
		if handedBack || g.opts.Lost(g.background.ctx, inbound.mover.socket, begun, written) {
			rec.Tokens = usage.Tokens{}
			rec.Cost = 0
			rec.Reason = movedReason
		}
		g.bill(payer, key, model, &rec)
		held.End(g.opts.Now())
	})
}

// bill writes a record, and counts it in the payer's monthly limits and in the metrics with the given labels.
func (g *Gateway) bill(payer accounts.Payer, key, model string, rec *usage.Record) {
	g.accounts.Bill(g.opts.Now(), payer, rec)
	if rec.Total() > 0 {
		g.metrics.countTokens(key, model, rec.Tokens)
	}
	g.opts.Record(rec)
}
