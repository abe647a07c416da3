package addresses

import (
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// An address is checked again once its last success is checkAfter old, and from then on at every tick until a check
	// succeeds. That is a little longer than the interval of probes, so the only address of a region needs no checks
	// while it passes those. An address that drops packets has had failedChecks checks 1.5 s after it died. The last of
	// those checks times out after 1.2 s, so the address is withdrawn within 2.7 s.
	tick       = 250 * time.Millisecond
	checkAfter = 520 * time.Millisecond

	// failedChecks consecutive failures mark an address down. At 10% packet loss up to 19% of checks fail, so
	// four in a row happen to one address about every ten minutes.
	failedChecks = 4

	// passedChecks consecutive successes restore an address. One success is not enough, because a restarting load
	// balancer may answer just once.
	passedChecks = 2

	// slowChecks consecutive failures slow the checks down to one per two ticks.
	slowChecks = 8
)

// State is the health of an address.
type State string

// Address states. Only Down and Refused addresses are left out of answers.
const (
	Up         State = "up"          // passes its checks
	Down       State = "down"        // fails its checks, and is withdrawn
	Failing    State = "failing"     // fails its checks, but no other address has been seen to work since
	Unverified State = "unverified"  // not confirmed yet, or this director cannot reach its address family
	Refused    State = "not-granted" // returned for the endpoint's name, but outside the region's certificate
)

// Result is the outcome of one check.
type Result struct {
	Status  int   // HTTP status, or 0 if there was no response
	Reached bool  // the connection was accepted or refused, which proves that there is a route
	NoRoute bool  // the operating system has no route or no source address
	Err     error // why there was no response
}

// history holds the check results of one address.
type history struct {
	last              Result
	failed, passed    int // consecutive checks; one of them is 0
	down              bool
	everReached       bool
	loggedUnreachable bool // a warning was logged that this director cannot reach the address family
	everOK            bool // a check has had status 200

	launched     time.Time // start of the newest check
	newest       time.Time // start of the newest finished check
	lastPassed   time.Time // start of the newest successful check
	verified     time.Time // end of that check
	failingSince time.Time // start of the first failed check of this outage
}

// due reports whether to start a check.
func (h *history) due(now time.Time) bool {
	return now.Sub(h.verified) > checkAfter && (h.failed < slowChecks || now.Sub(h.launched) >= 2*tick)
}

// record adds the result of a check. Checks overlap, so it ignores a result if a later check has finished.
//
// An agent responds with 200. Any other status below 500 also passes, because a proxy may not forward the path,
// unless another address of the endpoint responds with 200 (siblingOK). In that case this address probably
// belongs to another server now.
func (h *history) record(began, now time.Time, r Result, siblingOK bool) {
	if began.Before(h.newest) {
		return
	}
	h.newest, h.last = began, r
	h.everReached, h.everOK = h.everReached || r.Reached, h.everOK || r.Status == http.StatusOK
	if r.Status == http.StatusOK || r.Status != 0 && r.Status < http.StatusInternalServerError && !siblingOK {
		h.failed, h.passed, h.lastPassed, h.verified = 0, h.passed+1, began, now
		h.down = h.down && h.passed < passedChecks
		return
	}
	if h.failed == 0 && !h.down {
		h.failingSince = began
	}
	h.failed, h.passed = h.failed+1, 0
	h.down = h.down || h.failed >= failedChecks
}

// endpointKey identifies an endpoint of a region.
type endpointKey struct {
	region       core.RegionID
	scheme, host string
	port         uint16
}

func keyOf(region core.RegionID, e *core.Endpoint) endpointKey {
	return endpointKey{region, e.Scheme, e.Host, e.Port}
}

func (k endpointKey) endpoint() core.Endpoint {
	return core.Endpoint{Scheme: k.scheme, Host: k.host, Port: k.port}
}

// addressKey identifies an address of an endpoint.
type addressKey struct {
	endpointKey
	addr netip.Addr
}

// Indexes of the address families.
const (
	ipv4 = iota
	ipv6
)

func familyOf(a netip.Addr) int {
	if a.Unmap().Is4() {
		return ipv4
	}
	return ipv6
}

// family summarizes the checks of all the fleet's addresses of one family.
type family struct {
	reached, passing bool // by the latest check of any address
	everReached      bool
	region           core.RegionID // any region that has an address of the family
	severalRegions   bool
}

// health holds the histories of all addresses and decides which to serve. It does no I/O.
type health struct {
	of       map[addressKey]*history
	families [2]family
}

// summarize recomputes s.families.
func (s *health) summarize() {
	s.families = [2]family{}
	for k, h := range s.of {
		f := &s.families[familyOf(k.addr)]
		f.reached, f.passing = f.reached || h.last.Reached, f.passing || h.passed > 0
		f.everReached = f.everReached || h.everReached
		f.severalRegions = f.severalRegions || f.region != "" && f.region != k.region
		f.region = k.region
	}
}

// unreachableFamily reports whether the failures of an address are better explained by this director's own
// network. That is so if nothing of its family responds, unless the family worked before, has a route, and is used
// by only one region.
func (s *health) unreachableFamily(a netip.Addr, h *history) bool {
	f := &s.families[familyOf(a)]
	return !f.reached && !h.last.Reached && (h.last.NoRoute || !f.everReached || f.severalRegions)
}

// state returns the state of address a of endpoints[i].
//
// An address is withdrawn only if an alternative has passed a check since the address began to fail. When all
// addresses fail together none is withdrawn, and the region's health decides, with its fail-open rules.
func (s *health) state(region core.RegionID, endpoints []core.Endpoint, i int, a netip.Addr) State {
	h := s.of[addressKey{keyOf(region, &endpoints[i]), a}]
	switch {
	case h == nil || h.failed > 0 && s.unreachableFamily(a, h):
		return Unverified
	case !h.down && h.lastPassed.IsZero():
		return Unverified
	case !h.down:
		return Up
	}
	if i == 0 {
		endpoints = endpoints[:1] // routed A and AAAA answers contain only the first endpoint
	}
	// An IPv6 address can replace an IPv4 address only while some IPv4 address in the fleet passes its checks. Every
	// client with IPv6 can fall back to IPv4, but not the reverse, so the fleet's last IPv4 addresses are never
	// withdrawn in favor of IPv6.
	anyFamily := familyOf(a) == ipv6 || s.families[ipv4].passing
	for j := range endpoints {
		for _, b := range endpoints[j].Addrs {
			other := s.of[addressKey{keyOf(region, &endpoints[j]), b}]
			if other == nil || other == h || !anyFamily && familyOf(b) != ipv4 {
				continue
			}
			// Comparing with h.lastPassed too keeps two flapping addresses from withdrawing each other.
			if other.lastPassed.After(h.failingSince) && (!other.down || other.lastPassed.After(h.lastPassed)) {
				return Down
			}
		}
	}
	if h.passed > 0 { // it is recovering
		return Unverified
	}
	return Failing
}

// served returns a region's endpoints without their withdrawn addresses. It keeps the first endpoint in place, and
// drops any other that has no address. It does not modify its argument.
func (s *health) served(region core.RegionID, endpoints []core.Endpoint) []core.Endpoint {
	out := make([]core.Endpoint, 0, len(endpoints))
	for i, e := range endpoints {
		withdrawn := func(a netip.Addr) bool { return s.state(region, endpoints, i, a) == Down }
		if slices.ContainsFunc(e.Addrs, withdrawn) {
			e.Addrs = slices.DeleteFunc(slices.Clone(e.Addrs), withdrawn)
			// Redirects and spillover use the URL, so it must not name a withdrawn address either.
			if literal, err := netip.ParseAddr(e.Host); err == nil && len(e.Addrs) > 0 && withdrawn(literal) {
				sameFamily := slices.IndexFunc(e.Addrs, func(a netip.Addr) bool { return familyOf(a) == familyOf(literal) })
				e.Host = e.Addrs[max(0, sameFamily)].String()
			}
		}
		if i == 0 || len(e.Addrs) > 0 {
			e.Addrs = limit(e.Addrs)
			out = append(out, e)
		}
	}
	return out
}

// Summary describes the checks of a region's first endpoint, as evidence for the region's health.
type Summary struct {
	// Failures is the total of consecutive failed checks if no address works, and otherwise 0.
	Failures int
	// Stopped is set if no address works although an agent once responded at one of them.
	Stopped bool
	// NoRoute is set if this director has a working network, but no route for the family of the addresses.
	NoRoute bool
}

func (s *health) summary(region core.RegionID, e *core.Endpoint) Summary {
	sum := Summary{NoRoute: len(e.Addrs) > 0}
	for _, a := range e.Addrs {
		h := s.of[addressKey{keyOf(region, e), a}]
		if h == nil || !h.down {
			return Summary{}
		}
		unreachable := s.unreachableFamily(a, h)
		sum.NoRoute = sum.NoRoute && unreachable && h.last.NoRoute && s.families[1-familyOf(a)].reached
		if !unreachable {
			sum.Failures, sum.Stopped = sum.Failures+h.failed, sum.Stopped || h.everOK
		}
	}
	return sum
}
