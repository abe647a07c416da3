package dnsserver

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// connTable counts and finds the open TCP connections.
type connTable struct {
	mu       sync.Mutex
	stopping bool                 // no more: set once, under mu
	open     map[*tcpConn]bool    // under mu
	source   map[netip.Prefix]int // open ones by source, under mu
}

// sourceOf returns what the per-source limit counts by: an IPv6 client has a
// /64 to choose addresses from.
func sourceOf(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap().WithZone("")
	bits := addr.BitLen()
	if addr.Is6() {
		bits = 64
	}
	prefix, err := addr.Prefix(bits)
	if err != nil {
		return netip.Prefix{} // no IP address: all such share one entry
	}
	return prefix
}

// add takes in a connection, or says why not. Where there is no place left, one is to be closed that
// waits for a query: those who have one come before those who sit there.
func (t *connTable) add(c *tcpConn, source netip.Prefix, limits Limits) (instead *tcpConn, refusal string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.stopping:
		return nil, closedDone
	case t.source[source] >= limits.TCPConnsPerSource:
		return nil, closedSource
	case len(t.open) >= limits.TCPConns:
		if instead = t.idlestLocked(); instead == nil {
			return nil, closedTotal
		}
		delete(t.open, instead)
	}
	if t.open == nil {
		t.open, t.source = make(map[*tcpConn]bool), make(map[netip.Prefix]int)
	}
	t.open[c] = true
	t.source[source]++
	return instead, ""
}

// idlestLocked returns the one of some connections that has waited longest for a query, nil if all
// have one.
func (t *connTable) idlestLocked() (idlest *tcpConn) {
	const some = 16 // a map begins anywhere
	looked := 0
	for c := range t.open {
		if len(c.slots) == 0 && (idlest == nil || c.since.Load() < idlest.since.Load()) {
			idlest = c
		}
		if looked++; looked == some {
			break
		}
	}
	return idlest
}

func (t *connTable) remove(c *tcpConn, source netip.Prefix) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.open, c)
	if t.source[source]--; t.source[source] <= 0 {
		delete(t.source, source)
	}
}

func (t *connTable) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open)
}

// stop refuses new connections and calls each for the open ones.
func (t *connTable) stop(each func(net.Conn)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopping = true
	for c := range t.open {
		each(c.conn)
	}
}

// idleFor returns how long a connection may wait for its next query when open
// of limits.TCPConns are: all of TCPIdle up to one half, from there on in
// proportion less, down to a tenth.
func idleFor(open int, limits Limits) time.Duration {
	half := limits.TCPConns / 2
	if open <= half {
		return limits.TCPIdle
	}
	least := limits.TCPIdle / idleShrink
	left := time.Duration(max(limits.TCPConns-open, 0)) * (limits.TCPIdle - least) / time.Duration(limits.TCPConns-half)
	return least + left
}
