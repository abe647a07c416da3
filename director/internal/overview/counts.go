package overview

import (
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// counts holds the requests that arrived at a region's gateways, and those of them that were rejected or failed. A request that
// spills over arrives in two regions, so sums over regions use only the requests of clients.
type counts struct {
	requests, errors           float64
	spilledIn, spilledInErrors float64 // the parts that are counted elsewhere
}

func countsOf(m *core.ModelStatus) counts {
	return counts{float64(m.Arrivals), float64(m.Failures), float64(m.SpilledIn), float64(m.SpilledInFailures)}
}

// describedCounts returns the counts per second of an annotated model.
func describedCounts(m *adminapi.Model) counts {
	return counts{m.Rate, m.Errors, m.SpilledInRate, m.SpilledInErrors}
}

func (c counts) clientRequests() float64 { return max(0, c.requests-c.spilledIn) }

func (c counts) clientErrors() float64 { return max(0, c.errors-c.spilledInErrors) }

func (c counts) plus(d counts) counts {
	return counts{c.requests + d.requests, c.errors + d.errors, c.spilledIn + d.spilledIn, c.spilledInErrors + d.spilledInErrors}
}

func (c counts) times(factor float64) counts {
	return counts{c.requests * factor, c.errors * factor, c.spilledIn * factor, c.spilledInErrors * factor}
}

// since returns how much each counter has grown.
func (c counts) since(earlier counts) counts {
	d := c.plus(earlier.times(-1))
	return counts{max(0, d.requests), max(0, d.errors), max(0, d.spilledIn), max(0, d.spilledInErrors)}
}

// rate holds exponentially decayed counts and the decayed time over which they were observed.
type rate struct {
	counts
	seconds float64
}

func (r rate) perSecond() counts {
	if r.seconds == 0 {
		return counts{}
	}
	return r.times(1 / r.seconds)
}
