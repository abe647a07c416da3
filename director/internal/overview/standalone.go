package overview

import (
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Standalone returns the overview of an agent outside any fleet, whose annotated status is r. Such an agent has no plan,
// so there are no flows, overrides or resilience. others are findings from elsewhere.
func Standalone(r *adminapi.Region, aliases map[string]string, from *backends.List, now time.Time, others []adminapi.Finding) *adminapi.Overview {
	o := &adminapi.Overview{
		Standalone: true, Director: r.ID, Time: now, Planned: now, Aliases: aliases,
		Regions: []adminapi.Region{*r}, Models: []adminapi.Traffic{}, Overrides: []adminapi.ActiveOverride{},
	}
	o.Busy = Busy(o, from)
	f := append(findings{}, FailingPods(o, from.Pressure)...)
	if len(r.Models) == 0 {
		f.add(noPods, adminapi.Critical, scope{}, "No pod has a model yet", "Start an inference server, or check its address. The log gives the reason.")
	}
	for i := range r.Models {
		m := &r.Models[i]
		o.Models = append(o.Models, adminapi.Traffic{
			Model: m.Name, Unavailable: m.Pods == 0, Capacity: m.Slots, Load: float64(m.InFlight) + float64(m.Queued),
			Rate: round(describedCounts(m).clientRequests()), Errors: round(describedCounts(m).clientErrors()),
			Regions: []adminapi.Supply{}, Flows: []adminapi.Flow{}, Moves: []adminapi.Move{},
		})
		f.addErrors(o, r.ID, m)
		if m.Pods == 0 {
			f.add(modelUnavailable, adminapi.Critical, scope{model: m.Name, rate: m.Rate}, "No pod can serve "+mark.Name(m.Name))
			continue
		}
		f.addPool(o, r.ID, m)
	}
	for i := range f {
		f[i].Region = ""
		if rest, found := strings.CutPrefix(f[i].Title, "this "); found {
			f[i].Title = "This " + rest
		}
	}
	o.Attention = ranked(append(f.withoutAliases(o), others...))
	return o
}
