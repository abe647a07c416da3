package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/engine"
)

const (
	// workerSilence is how long a stream at a router may wait for its first token, as at a stalled pod. It gets another
	// second for every workerPrefill bytes of its prompt.
	workerSilence = 7 * time.Second
	workerPrefill = 8000
)

// router returns the description of the attempt's pod if that is a router's frontend, or else nil.
func (a *attempt) router() *engine.Router {
	if a.dest.Pod == nil {
		return nil
	}
	return engine.Named(a.x.proxy.opts.Engine(a.dest.PodID())).Router
}

// moveOffStalledWorkers moves the streams that are silent at a router that otherwise works. The output of its other
// workers hides a stalled one from the pool.
func (p *Proxy) moveOffStalledWorkers(now time.Time) {
	for _, a := range p.inFlight.silentStreams(workerSilence) {
		limit := workerSilence + time.Duration(a.size)*(time.Second/workerPrefill)
		if a.x.outputSent(a) { // an engine may withhold a long tool call
			limit = max(limit, stallLimit)
		}
		if a.watchdog.Silence() >= limit && a.router() != nil && p.opts.Pool.Working(now, a.x.req.Model) && a.canLeave(now, true) {
			a.leaveStall()
		}
	}
}

// silentStreams returns the streams that have waited for their pods for at least the given time.
func (f *inFlight) silentStreams(least time.Duration) (silent []*attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, attempts := range f.at {
		for a := range attempts {
			if a.x.req.Streams && !a.x.duplex() && !a.stalled.Load() && a.watchdog.Silence() >= least {
				silent = append(silent, a)
			}
		}
	}
	return silent
}
