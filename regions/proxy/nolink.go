package proxy

import (
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// blockedHolders returns the regions that could serve a request without a local pod, if the links to all of them are blocked.
// isFinal means that the request can wait for nothing else, such as a restarted pod or a hosted provider.
func (x *exchange) blockedHolders(now time.Time) (blocked []core.RegionID, isFinal bool) {
	find := x.proxy.opts.BlockedHolders
	if find == nil || x.isSpilledIn() || !x.search.Podless() {
		return nil, false
	}
	blocked, isHeldHere := find(now, x.req)
	return blocked, len(blocked) > 0 && !isHeldHere && x.req.LastResort == nil
}

// lacksLink reports whether the request is to be refused at once, because its model runs only behind blocked links.
func (x *exchange) lacksLink(now time.Time) bool {
	_, isFinal := x.blockedHolders(now)
	return isFinal
}

// blameLinks rewords a refusal for lack of a pod if blocked links are its cause.
func (x *exchange) blameLinks(refusal errorResponse) errorResponse {
	if refusal.reason != "no-pod" {
		return refusal
	}
	blocked, isFinal := x.blockedHolders(x.proxy.opts.Now())
	if len(blocked) == 0 {
		return refusal
	}
	names := make([]string, len(blocked))
	for i, id := range blocked {
		names[i] = string(id)
	}
	refusal.text = fmt.Sprintf("region %s has no pod for model '%s', and its link to %s is blocked",
		x.proxy.opts.Region, x.req.Model, strings.Join(names, " and "))
	if isFinal {
		refusal.reason = "no-link"
	}
	return refusal
}
