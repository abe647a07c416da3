package http1

import (
	"slices"
	"time"
)

// An idle connection has a goroutine that waits for its next byte. If the server closes the connection
// or sends something unasked, that goroutine removes it from the pool. If a request takes the
// connection first, the byte is the start of the response.

// take returns the most recently used connection to addr, or nil. A positive maxIdle excludes a
// connection that has been idle for longer; it is closed, since a new one is about to replace it.
func (t *Transport) take(addr string, maxIdle time.Duration) *clientConn {
	t.mu.Lock()
	t.closing = false
	idle := t.idle[addr]
	if len(idle) == 0 {
		t.mu.Unlock()
		return nil
	}
	c := idle[len(idle)-1]
	idle[len(idle)-1] = nil
	t.idle[addr], c.pooled = idle[:len(idle)-1], false
	t.mu.Unlock()
	if maxIdle > 0 && time.Since(c.idleSince) > maxIdle {
		_ = c.conn.Close()
		return nil
	}
	return c
}

// put adds a connection to the pool, or closes it if the pool is full.
func (t *Transport) put(c *clientConn) {
	t.mu.Lock()
	keep := len(t.idle[c.addr]) < t.IdleConns && !t.closing
	if keep {
		if t.idle == nil {
			t.idle = map[string][]*clientConn{}
		}
		c.idleSince, c.reused, c.pooled = time.Now(), true, true
		t.idle[c.addr] = append(t.idle[c.addr], c)
		if t.sweeper == nil {
			t.sweeper = time.AfterFunc(t.IdleTimeout, t.sweep)
		}
	}
	t.mu.Unlock()
	if !keep {
		_ = c.conn.Close()
		return
	}
	go c.awaitByte()
}

func (c *clientConn) awaitByte() {
	err := c.in.fill()
	t := c.transport
	t.mu.Lock()
	unasked := c.pooled
	if unasked && t.idle[c.addr] != nil {
		t.idle[c.addr] = slices.DeleteFunc(t.idle[c.addr], func(other *clientConn) bool { return other == c })
	}
	t.mu.Unlock()
	if unasked {
		_ = c.conn.Close()
		return
	}
	c.arrived <- err
}

// sweep closes the connections that have been idle for IdleTimeout, and schedules the next sweep.
func (t *Transport) sweep() {
	var expired []*clientConn
	t.mu.Lock()
	next := t.IdleTimeout
	for addr, idle := range t.idle {
		n := 0
		for n < len(idle) && time.Since(idle[n].idleSince) >= t.IdleTimeout {
			n++
		}
		expired = append(expired, idle[:n]...)
		if n == len(idle) {
			delete(t.idle, addr)
			continue
		}
		next = min(next, t.IdleTimeout-time.Since(idle[n].idleSince))
		t.idle[addr] = slices.Delete(idle, 0, n)
	}
	if t.sweeper = nil; len(t.idle) > 0 {
		t.sweeper = time.AfterFunc(max(next, t.IdleTimeout/16), t.sweep)
	}
	t.mu.Unlock()
	closeAll(expired)
}

// CloseIdle closes the idle connections, and those that become idle before the next request begins.
func (t *Transport) CloseIdle() {
	t.mu.Lock()
	idle := t.idle
	t.idle, t.closing = nil, true
	t.mu.Unlock()
	for _, conns := range idle {
		closeAll(conns)
	}
}

// CloseIdleTo closes the idle connections to one address.
func (t *Transport) CloseIdleTo(addr string) {
	t.mu.Lock()
	idle := t.idle[addr]
	delete(t.idle, addr)
	t.mu.Unlock()
	closeAll(idle)
}

func closeAll(conns []*clientConn) {
	for _, c := range conns {
		_ = c.conn.Close()
	}
}
