package guard

import (
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

// net/http grants every HTTP/2 stream a fixed window, and holds in memory whatever arrives before the handler
// reads it. Windows that suit a long round trip would allow gigabytes. The guard therefore counts the unread bytes
// of all connections. While they exceed [Limits].Unread, it stops reading from the connections that have any,
// which leaves the rest to TCP's flow control. It does the same while bodies wait to be stored, because receiving
// further ahead would then only take CPU time from other requests.

const (
	// unreadFloor is how many unread bytes a connection may have in any case. Clients whose requests are being
	// read therefore keep going while others have used up the limit.
	unreadFloor = 64 << 10

	// settleEvery is how often a paused connection checks whether it really has unread bytes.
	settleEvery = 50 * time.Millisecond
)

// unread estimates the bytes that an HTTP/2 connection has received and its handlers have not read. The count
// includes headers, framing and discarded bodies, so it is reset whenever no body can have anything to read.
type unread struct {
	total   *atomic.Int64 // of all connections
	dropped chan struct{} // signals that bytes has fallen; capacity 1

	mu            sync.Mutex // guards the following
	bytes         int64
	arrived       int64 // all bytes so far
	settled       int64 // the value of arrived at the last settle
	open, reading int   // bodies that have not ended, and those of them that are in a Read
	moved         bool  // a body has been read since the last settle
	closed        bool
}

func (u *unread) setLocked(bytes int64) {
	if u.closed || bytes < 0 {
		bytes = 0
	}
	if bytes < u.bytes {
		wakeup.Notify(u.dropped)
	}
	u.total.Add(bytes - u.bytes)
	u.bytes = bytes
}

func (u *unread) received(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.arrived += int64(n)
	u.setLocked(u.bytes + int64(n))
}

func (u *unread) close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closed = true
	u.setLocked(0)
}

// settle drops the bytes that arrived before its last call, if all bodies have been waiting for more since then.
func (u *unread) settle() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reading == u.open && !u.moved {
		u.setLocked(min(u.bytes, u.arrived-u.settled))
	}
	u.moved, u.settled = false, u.arrived
}

// exceeds reports whether the connection must wait before it receives more.
func (u *unread) exceeds(limit int64) bool {
	if limit <= 0 || u.total.Load() <= limit && !spool.Backlogged() {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.bytes > unreadFloor
}

// Read receives bytes. Unless the connection uses HTTP/1, it first waits until there is room for them.
func (c *conn) Read(p []byte) (int, error) {
	c.awaitProxyHeader()
	u := c.unread.Load()
	if u == nil {
		return c.Conn.Read(p)
	}
	for u.exceeds(c.guard.rules.Load().Unread) {
		select {
		case <-u.dropped:
		case <-time.After(settleEvery):
			runtime.Gosched() // a handler that only waits for the CPU must not seem to wait for bytes
			u.settle()
		}
	}
	n, err := c.Conn.Read(p)
	u.received(n)
	return n, err
}

// startCountingLocked counts a connection's bytes. A new connection cannot wait for its first request to show
// the protocol: on a busy machine, a whole window arrives before the handler runs.
func (c *conn) startCountingLocked() *unread {
	u := &unread{total: &c.guard.unread, dropped: make(chan struct{}, 1), closed: c.gone}
	c.unread.Store(u)
	return u
}

// countUnread returns the count of an HTTP/2 connection, which may have begun with HTTP/1.
func (c *conn) countUnread() *unread {
	if u := c.unread.Load(); u != nil {
		return u
	}
	c.guard.mu.Lock()
	defer c.guard.mu.Unlock()
	if u := c.unread.Load(); u != nil {
		return u
	}
	return c.startCountingLocked()
}

// stopCounting is for HTTP/1, whose bodies stay in the kernel until they are read.
func (c *conn) stopCounting() {
	if u := c.unread.Load(); u != nil {
		c.unread.Store(nil)
		u.close()
	}
}

// settleUnread corrects the counts of all connections once they near the limit.
func (g *Guard) settleUnread() {
	if limit := g.rules.Load().Unread; limit <= 0 || g.unread.Load() < limit/2 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		if u := c.unread.Load(); u != nil {
			u.settle()
		}
	}
}

// countedBody is a request body whose reads lower its connection's count.
type countedBody struct {
	io.ReadCloser
	of             *unread
	reading, ended bool // guarded by of.mu
}

// count wraps a request's body. The handler must call end before it returns.
func (u *unread) count(body io.ReadCloser) *countedBody {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open++
	return &countedBody{ReadCloser: body, of: u}
}

func (b *countedBody) Read(p []byte) (int, error) {
	u := b.of
	u.mu.Lock()
	b.setReadingLocked(!b.ended)
	before := u.arrived
	u.mu.Unlock()
	n, err := b.ReadCloser.Read(p)
	u.mu.Lock()
	defer u.mu.Unlock()
	left := u.bytes - int64(n)
	if drained := n < len(p); drained && u.reading == u.open {
		left = min(left, u.arrived-before) // what has arrived meanwhile may have come after the read
	}
	u.setLocked(left)
	u.moved = true
	if b.setReadingLocked(false); err != nil {
		b.endLocked()
	}
	return n, err
}

func (b *countedBody) setReadingLocked(to bool) {
	switch {
	case to && !b.reading:
		b.of.reading++
	case !to && b.reading:
		b.of.reading--
	}
	b.reading = to
}

func (b *countedBody) end() {
	b.of.mu.Lock()
	defer b.of.mu.Unlock()
	b.endLocked()
}

func (b *countedBody) endLocked() {
	if b.ended {
		return
	}
	b.ended = true
	b.setReadingLocked(false)
	if b.of.open--; b.of.open == 0 {
		b.of.setLocked(0)
	}
}
