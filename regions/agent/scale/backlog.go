package scale

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// clearWithin is the time in which added pods should clear a backlog. A pod takes about as long to start.
	clearWithin = 2 * time.Minute

	// assumedService applies until a request has ended.
	assumedService = 10 * time.Second

	// firstRequests is how many requests count in full while there is no pod. They wait for that, and not for each other.
	firstRequests = 8
)

// backlog converts waiting requests to slots. With the zero value, each counts as one.
type backlog struct {
	running int // the requests that do not wait, in the gateway or in a pod
	service time.Duration
}

func backlogOf(m *core.ModelStatus) backlog {
	b := backlog{running: firstRequests, service: cmp.Or(m.Residence.Duration(), assumedService)}
	if m.Slots > 0 {
		b.running = min(int(m.InFlight), int(m.Slots/core.Slots(1)))
	}
	return b
}

// demand returns the slots that so many running and waiting requests need.
func (b backlog) demand(requests int) core.MilliSlots {
	waiting := max(0, requests-b.running)
	work := time.Duration(waiting) * min(cmp.Or(b.service, clearWithin), clearWithin)
	return core.Slots(requests - waiting + int((work+clearWithin-1)/clearWithin))
}
