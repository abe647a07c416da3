package uplink

import (
	"maps"
	"net/netip"
	"sync"
	"time"
)

const (
	// logRejectionsEvery is how often the rejected links of one address are logged. A member whose certificate has expired
	// tries several times a second, for as long as it runs.
	logRejectionsEvery = 10 * time.Minute

	// maxRejectedAddresses is how many addresses are told apart. Further ones share an entry.
	maxRejectedAddresses = 1024
)

// rejections decides which rejected links are logged. The zero value is ready to use.
type rejections struct {
	mu     sync.Mutex
	byAddr map[netip.Addr]rejection
}

type rejection struct {
	logged   time.Time
	unlogged int
}

// note counts a rejected link, and reports whether to log it. unlogged counts the address's rejections since the last log line.
func (r *rejections) note(now time.Time, from netip.Addr) (unlogged int, isDue bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byAddr == nil {
		r.byAddr = map[netip.Addr]rejection{}
	}
	isOld := func(_ netip.Addr, last rejection) bool { return now.Sub(last.logged).Abs() >= logRejectionsEvery }
	if _, isKnown := r.byAddr[from]; !isKnown && len(r.byAddr) >= maxRejectedAddresses {
		maps.DeleteFunc(r.byAddr, isOld)
		if len(r.byAddr) >= maxRejectedAddresses {
			from = netip.Addr{}
		}
	}
	last := r.byAddr[from]
	if isOld(from, last) {
		r.byAddr[from] = rejection{logged: now}
		return last.unlogged, true
	}
	last.unlogged++
	r.byAddr[from] = last
	return 0, false
}
