package inventory

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// requestsPerCheck and requestsPerInspection are how many requests in a row their timeouts allow for, if the pod is
	// far away.
	requestsPerCheck      = 2
	requestsPerInspection = 12

	// queryTimeout bounds a scrape, or the reading of a model's description.
	queryTimeout = 2 * time.Second
)

// recordResponse updates a pod's distance with a request to its main port that began at the given time and has just
// ended with err. A 5xx status may come from a nearby proxy whose server is down.
func (inv *Inventory) recordResponse(at netip.AddrPort, began time.Time, err error) {
	if status := responseStatus(err); status == 0 || status >= http.StatusInternalServerError {
		return
	}
	now := time.Now()
	inv.updateAt(at, func(s *state) {
		if at == s.pod.Addr() {
			s.distance = s.distance.Add(now, now.Sub(began))
		}
	})
}

// CheckTime lengthens the time allowed for a round of checks if the pod is far away.
func (inv *Inventory) CheckTime(id core.PodID, nearby time.Duration) time.Duration {
	return inv.find(id).distance.Stretch(nearby, requestsPerCheck)
}

// withTimeout returns a context for the given number of requests to the pod at an address.
func (inv *Inventory) withTimeout(ctx context.Context, at netip.AddrPort, timeout time.Duration, requests int) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, inv.stretch(at, timeout, requests))
}

// stretch lengthens a timeout if the pod at an address is far away.
func (inv *Inventory) stretch(at netip.AddrPort, timeout time.Duration, requests int) time.Duration {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	if e := inv.byAddr[at]; e != nil {
		return e.distance.Stretch(timeout, requests)
	}
	return timeout
}
