package fuzz

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/simulations"
)

// ledger tracks requests to check the Conserved invariant.
type ledger struct {
	*watcher
	open map[uint64]time.Duration // start times of unfinished requests
}

func (l *ledger) begin(w *watcher) { l.watcher, l.open = w, map[uint64]time.Duration{} }

func (l *ledger) began(id uint64) { l.open[id] = l.world.Now() }

func (l *ledger) ended(id uint64, r simulations.Request) {
	if _, ok := l.open[id]; !ok {
		l.fail(Conserved, "request %d ended twice or never started", id)
	}
	delete(l.open, id)
	// Each time a client sends the request, the agent may make these attempts: the first, retries
	// after pod loss, one retry after an error response, stream resumes, and attempts that failed
	// before anything was sent.
	limits := proxy.DefaultLimits()
	most := (1 + l.drill.Clients.SDK.Retries) * (1 + limits.Replays + 1 + resume.DefaultLimits().Resumes + limits.Misses)
	if r.Sent > most {
		l.fail(Conserved, "request %d was sent to %d pods, but the retry limits allow at most %d", id, r.Sent, most)
	}
}

func (l *ledger) end() {
	if n := len(l.open); n > 0 {
		first := slices.Min(slices.Collect(maps.Keys(l.open)))
		l.fail(Conserved, "%d requests never ended; the oldest started at %s", n, l.open[first])
	}
	for _, left := range l.world.Left() {
		l.fail(Conserved, "resources leaked after the last request: %s", left)
	}
}
