package engine

import (
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// invalidClient sends requests that every pod answers with status 500, as Triton does for many mistakes. Its
// requests are not part of a drill's results.
type invalidClient struct{}

func (invalidClient) first()              {}
func (invalidClient) ended(outcome)       {}
func (invalidClient) notify(requestEvent) {}

// invalidClientAddr is a documentation address, which no simulated client has.
var invalidClientAddr = netip.MustParseAddr("203.0.113.7")

// sendInvalid starts one client's invalid requests to a region, and returns a function that stops them.
func (w *World) sendInvalid(f *simulations.Fault) func() {
	r, model, ended := w.byName[f.Region], f.Model, false
	if model == "" && len(r.spec.Models) > 0 {
		model = r.spec.Models[0].Name
	}
	w.clock.Every(w.clock.Now(), max(f.Every, time.Millisecond), func() bool {
		if ended || w.clock.Now() >= w.drill.For {
			return false
		}
		if !r.down && !w.net.Weather[r.index].Hidden {
			req := regions.Request{Model: model, Client: invalidClientAddr, Replayable: true}
			r.nextAgent().enter(req, work{prompt: 1, answer: 1, invalid: true}, invalidClient{})
		}
		return true
	})
	return func() { ended = true }
}
