package agent

import (
	"log/slog"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// opinions logs which pods the pool takes out by the results of their requests, and when
// they are tried again. What the probes find they log themselves. It is for one goroutine.
type opinions struct {
	log *slog.Logger
	out map[regions.Seat]bool // those that were ejected when it was told the last time
}

// tell logs what has changed.
func (o *opinions) tell(now time.Time, pods []pool.PodInfo) {
	out := map[regions.Seat]bool{}
	for _, p := range pods {
		at := regions.Seat{Pod: p.ID, Model: p.Model}
		switch ejected := p.Why != ""; {
		case ejected:
			out[at] = true
			if !o.out[at] {
				o.log.Warn("pod ejected", "pod", p.ID, "model", p.Model, "why", p.Why, "for", p.Until.Sub(now).Round(100*time.Millisecond))
			}
		case o.out[at]:
			o.log.Info("pod no longer ejected", "pod", p.ID, "model", p.Model, "state", p.State.String())
		}
	}
	o.out = out
}
