package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// RegionTimeout is the default time within which a client's proxy gives up on a silent region. It also bounds how
// long a request waits there for an unreachable region to return.
const RegionTimeout = 3 * time.Second

// RouteWait is how long a client's proxy waits for a model's first route before it uses the fleet's default route.
const RouteWait = 250 * time.Millisecond

// ChooseRegion returns the region to which a client's proxy sends req: the first in route that req allows and that is
// not down. If there is none, it returns "", and wait reports whether the request should wait for one to return.
func ChooseRegion(route []core.RegionID, down func(core.RegionID) bool, req *core.Query) (chosen core.RegionID, wait bool) {
	for _, id := range route {
		if slices.Contains(req.ExcludedRegions, id) || len(req.AllowedRegions) > 0 && !slices.Contains(req.AllowedRegions, id) {
			continue
		}
		if !down(id) {
			return id, false
		}
		// If a region has refused the request, the client's own network works. The other regions are then really down, so do not
		// wait for them.
		wait = len(req.ExcludedRegions) == 0
	}
	return "", wait
}
