package agent

import (
	"log/slog"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// ejectionLog logs when outlier detection ejects or readmits a pod. Probes log
// their own state changes. It is not safe for concurrent use.
type ejectionLog struct {
	log     *slog.Logger
	ejected map[regions.Seat]bool // ejected as of the previous update
}

// update logs the changes since the previous call.
func (o *ejectionLog) update(now time.Time, pods []pool.PodInfo) {
	out := map[regions.Seat]bool{}
	for _, p := range pods {
		at := regions.Seat{Pod: p.ID, Model: p.Model}
		switch ejected := p.Why != ""; {
		case ejected:
			out[at] = true
			if !o.ejected[at] && p.Until.IsZero() {
				o.log.Warn("pod ejected", "pod", p.ID, "model", p.Model, "why", p.Why)
			} else if !o.ejected[at] {
				o.log.Warn("pod ejected", "pod", p.ID, "model", p.Model, "why", p.Why, "for", p.Until.Sub(now).Round(100*time.Millisecond))
			}
		case o.ejected[at]:
			o.log.Info("pod no longer ejected", "pod", p.ID, "model", p.Model, "state", p.State.String())
		}
	}
	o.ejected = out
}
