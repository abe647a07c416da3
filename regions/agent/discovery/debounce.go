package discovery

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// families is the number of address families: IPv4 and IPv6.
const families = 2

const (
	// A pod is removed once it is missing from missesToLeave consecutive DNS
	// answers that span at least timeToLeave. Resolvers with caches of different
	// ages can make a pod appear and disappear for the 5 s that cluster DNS
	// caches an answer. The delay is harmless, because probes take a dead pod out
	// of rotation much sooner.
	missesToLeave = 3
	timeToLeave   = 6 * time.Second

	// timeToEmpty replaces timeToLeave when answers contain no address at all.
	// Kubernetes answers that way for a Service without pods, but the same answer
	// results from a Service deleted by mistake or a DNS server that lost its
	// data, and an empty pool sends all clients elsewhere at once. Probes keep
	// dead pods out of rotation meanwhile.
	timeToEmpty = 32 * time.Second

	// maxTimeToEmpty caps the wait before the pod set is emptied. The wait is timeToEmpty or the
	// negative TTL of the first empty answer, whichever is longer, because until that TTL ends,
	// later answers may be cached copies of the same mistake. The cap is long enough for a TTL of
	// 15 minutes, but cuts short an accidental TTL of a day.
	maxTimeToEmpty = time.Hour
)

// answer is the result of a lookup, with sorted addresses. No addresses and no
// error means that there are no pods. With an error the addresses are valid but
// may be incomplete.
type answer struct {
	at      []netip.AddrPort
	ttl     time.Duration
	dropped int // addresses beyond MaxPods
	err     error
}

// set stores the usable addresses. If there are more than MaxPods, it keeps the
// numerically lowest, so that every lookup and every agent keeps the same ones.
func (a *answer) set(at []netip.AddrPort) {
	for _, x := range at {
		x = netip.AddrPortFrom(x.Addr().Unmap(), x.Port())
		if ip := x.Addr(); x.Port() == 0 || !ip.IsValid() || ip.IsUnspecified() || ip.IsMulticast() || ip.Is6() && ip.IsLinkLocalUnicast() {
			continue // not dialable; a link-local address would need a zone
		}
		a.at = append(a.at, x)
	}
	slices.SortFunc(a.at, netip.AddrPort.Compare)
	a.at = slices.Compact(a.at)
	if n := len(a.at) - MaxPods; n > 0 {
		a.at, a.dropped = a.at[:MaxPods], n
	}
}

// debouncer derives a stable pod set from successive DNS answers. The zero
// value is ready to use. It reads no clock.
type debouncer struct {
	misses   [families]map[netip.AddrPort]missed // one entry per known pod
	last     [families]int                       // pods in the newest answer
	answered [families]bool                      // a lookup has succeeded
	before   [families]time.Time                 // time of the previous answer

	empties   int       // consecutive empty answers
	keepUntil time.Time // empty answers are ignored until then
}

// missed counts the consecutive answers that lacked a pod. since is the time of the last answer
// that preceded the misses.
type missed struct {
	answers int
	since   time.Time
}

// update applies one answer per family. A pod is added by the first answer that
// lists it and removed after several that do not. Errors neither add to nor
// reset that count.
//
// Empty answers are counted separately, not against individual pods. Otherwise
// the first partial answer after an outage would remove all pods that have not
// reappeared yet.
func (s *debouncer) update(now time.Time, answers [families]answer) {
	for f, a := range answers {
		if s.misses[f] == nil {
			s.misses[f] = map[netip.AddrPort]missed{}
		}
		for _, at := range a.at {
			s.misses[f][at] = missed{}
		}
		if a.err == nil {
			s.answered[f], s.last[f] = true, len(a.at)
		}
	}
	if s.last == [families]int{} && len(answers[0].at)+len(answers[1].at) == 0 {
		s.updateEmpty(now, answers)
		return
	}
	s.empties = 0
	for f, a := range answers {
		before := s.before[f]
		if a.err == nil || len(a.at) > 0 {
			s.before[f] = now
		}
		if a.err != nil {
			continue
		}
		for at, m := range s.misses[f] {
			if _, there := slices.BinarySearchFunc(a.at, at, netip.AddrPort.Compare); there {
				continue
			}
			if m.answers == 0 {
				m.since = before
			}
			if m.answers++; m.answers >= missesToLeave && now.Sub(m.since) >= timeToLeave {
				delete(s.misses[f], at)
				continue
			}
			s.misses[f][at] = m
		}
	}
}

// updateEmpty handles answers without any pod. Such answers count toward emptying the pod set only
// if the lookups of both address families succeeded.
func (s *debouncer) updateEmpty(now time.Time, answers [families]answer) {
	var holds time.Duration
	for f, a := range answers {
		if a.err == nil {
			holds, s.before[f] = max(holds, a.ttl), now
		}
	}
	if answers[0].err != nil || answers[1].err != nil {
		return
	}
	if s.empties++; s.empties == 1 {
		s.keepUntil = now.Add(min(max(holds, timeToEmpty), maxTimeToEmpty))
	}
	if s.empties >= missesToLeave && !now.Before(s.keepUntil) {
		for _, m := range s.misses {
			clear(m)
		}
	}
}

// known reports whether there is a result to emit: at least one pod, or a
// successful lookup of both families.
func (s *debouncer) known() bool {
	return s.answered == [families]bool{true, true} || len(s.pods()) > 0
}

// pods returns the current addresses, sorted. Above MaxPods, those missing from
// the most answers are dropped first.
func (s *debouncer) pods() []netip.AddrPort {
	var all []netip.AddrPort
	of := func(a netip.AddrPort) int { return max(s.misses[0][a].answers, s.misses[1][a].answers) }
	for _, m := range s.misses {
		all = slices.AppendSeq(all, maps.Keys(m))
	}
	slices.SortFunc(all, func(a, b netip.AddrPort) int { return cmp.Or(of(a)-of(b), a.Compare(b)) })
	all = slices.Compact(all)
	all = all[:min(len(all), MaxPods)]
	slices.SortFunc(all, netip.AddrPort.Compare)
	return all
}
