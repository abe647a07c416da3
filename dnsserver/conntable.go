package dnsserver

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// connTable tracks open TCP connections and enforces the connection limits. mu guards all fields.
type connTable struct {
	mu       sync.Mutex
	stopping bool // refuse new connections
	open     map[*tcpConn]bool
	source   map[netip.Prefix]int // open connections per source
}

// sourceOf returns the key for the per-source limit. IPv6 addresses are grouped by /64, because a
// client usually controls a whole one.
func sourceOf(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap().WithZone("")
	bits := addr.BitLen()
	if addr.Is6() {
		bits = 64
	}
	prefix, _ := addr.Prefix(bits) // non-IP sources share the zero prefix
	return prefix
}

// add registers a connection or returns the reason for refusing it. If the table is full, it evicts
// an idle connection, which the caller must close.
func (t *connTable) add(c *tcpConn, source netip.Prefix, limits Limits) (evicted *tcpConn, refusal string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.stopping:
		return nil, closedDone
	case t.source[source] >= limits.TCPConnsPerSource:
		return nil, closedSource
	case len(t.open) >= limits.TCPConns:
		if evicted = t.idlestLocked(); evicted == nil {
			return nil, closedTotal
		}
		delete(t.open, evicted)
	}
	if t.open == nil {
		t.open, t.source = make(map[*tcpConn]bool), make(map[netip.Prefix]int)
	}
	t.open[c] = true
	t.source[source]++
	return evicted, ""
}

// idlestLocked returns the longest-idle connection in a sample, or nil if all sampled connections
// are busy.
func (t *connTable) idlestLocked() (idlest *tcpConn) {
	const sampleSize = 16 // map iteration starts at a random entry
	looked := 0
	for c := range t.open {
		if len(c.slots) == 0 && (idlest == nil || c.since.Load() < idlest.since.Load()) {
			idlest = c
		}
		if looked++; looked == sampleSize {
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

// stop refuses new connections and runs the callback on every open one.
func (t *connTable) stop(each func(net.Conn)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopping = true
	for c := range t.open {
		each(c.conn)
	}
}

// idleFor returns the idle timeout to use while the given number of connections is open. The timeout is
// TCPIdle until half of TCPConns are open. It then falls linearly, to a tenth of TCPIdle when all of
// them are.
func idleFor(open int, limits Limits) time.Duration {
	half := limits.TCPConns / 2
	if open <= half {
		return limits.TCPIdle
	}
	least := limits.TCPIdle / idleShrink
	left := time.Duration(max(limits.TCPConns-open, 0)) * (limits.TCPIdle - least) / time.Duration(limits.TCPConns-half)
	return least + left
}
