package engine

import (
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// invalidClient sends requests that no pod can serve. They are not part of a drill's results.
type invalidClient struct{}

func (invalidClient) first()              {}
func (invalidClient) ended(outcome)       {}
func (invalidClient) notify(requestEvent) {}

// invalidClientAddr is a documentation address, which no simulated client has.
var invalidClientAddr = netip.MustParseAddr("203.0.113.7")

// sendInvalid starts one client's invalid requests to a region, and returns a function that stops them. Every pod
// answers them with status 500, as Triton does for many mistakes.
func (w *World) sendInvalid(f *simulations.Fault) func() {
	ended := false
	w.clock.Every(w.clock.Now(), max(f.Every, time.Millisecond), func() bool {
		if ended || w.clock.Now() >= w.drill.For {
			return false
		}
		w.sendUnservable(f, work{prompt: 1, answer: 1, invalid: true})
		return true
	})
	return func() { ended = true }
}

// sendFatal sends a region one streamed request that kills every pod that runs it.
func (w *World) sendFatal(f *simulations.Fault) func() {
	w.sendUnservable(f, work{prompt: 100, answer: 100, streams: true, fatal: true})
	return nil
}

// sendUnservable sends a request of the invalidClient to the region that f names, if that is reachable.
func (w *World) sendUnservable(f *simulations.Fault, k work) {
	r, model := w.byName[f.Region], f.Model
	if model == "" && len(r.spec.Models) > 0 {
		model = r.spec.Models[0].Name
	}
	if !r.unreachable() {
		req := core.Query{Request: core.Request{Model: model, Client: invalidClientAddr, Replayable: true, Streams: k.streams}}
		r.nextAgent().enter(req, k, invalidClient{}, queueGrant{})
	}
}
