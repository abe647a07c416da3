package socket

import (
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// Conn attributes written bytes to the current request, so the ledger knows exactly which
// responses a client may have started to receive. On a multiplexed connection, the frontend
// reports the bytes instead.
type Conn struct {
	net.Conn
	ln *Listener

	mu          sync.Mutex
	jobs        map[*executor.Job]struct{} // in flight or not yet recorded in the ledger
	multiplexed bool
	broken      bool // a write failed, so in-flight responses are incomplete
	dead        bool // closed by the pod
}

// Multiplex marks the connection as carrying concurrent requests. Writes are then not attributed
// to any job, and Close removes the connection from the listener.
func (c *Conn) Multiplex() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.multiplexed = true
}

// Carry associates a job with the connection.
func (c *Conn) Carry(j *executor.Job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.jobs[j] = struct{}{}
}

// Write writes b and attributes the bytes to the current job.
func (c *Conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	if c.dead {
		c.broken = true
		c.mu.Unlock()
		return 0, net.ErrClosed
	}
	c.mu.Unlock()
	n, err := c.Conn.Write(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.broken = true
	}
	if !c.multiplexed {
		for j := range c.jobs {
			j.Wrote(n)
		}
	}
	return n, err
}

// Close closes the connection and, if it is multiplexed, removes it from the listener.
func (c *Conn) Close() error {
	err := c.Conn.Close()
	c.mu.Lock()
	multiplexed := c.multiplexed
	c.mu.Unlock()
	if multiplexed {
		c.untrack()
	}
	return err
}

// CloseWrite half-closes the connection. net/http uses it to deliver a response before closing a
// connection with unread request data.
func (c *Conn) CloseWrite() error { return sock.CloseWrite(c.Conn) }

// silence makes further writes fail. If reset is true, a later Close sends a TCP reset.
func (c *Conn) silence(reset bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dead = true
	if l, ok := c.Conn.(interface{ SetLinger(sec int) error }); ok && reset {
		_ = l.SetLinger(0) // fails only on a closed socket
	}
}

// Cut closes the connection from the pod's side, with a TCP reset if reset is true.
func (c *Conn) Cut(reset bool) {
	c.silence(reset)
	_ = c.Close() // the connection is unusable even if Close fails
}

// Streams reports whether the connection carries a stream that has started sending and not yet
// ended.
func (c *Conn) Streams() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for j := range c.jobs {
		if j.Streams() {
			return true
		}
	}
	return false
}

// Settle records the final outcome of j in the ledger.
func (c *Conn) Settle(j *executor.Job) {
	c.mu.Lock()
	delete(c.jobs, j)
	whole, cut := !c.broken && !c.dead, c.dead
	c.mu.Unlock()
	j.Settle(whole, cut)
}

// settle records the final outcome of the connection's current job, if any.
func (c *Conn) settle() {
	c.mu.Lock()
	over := slices.Collect(maps.Keys(c.jobs))
	clear(c.jobs)
	whole, cut := !c.broken, c.dead
	c.mu.Unlock()
	for _, j := range over {
		j.Settle(whole, cut)
	}
}

// untrack removes a closed connection from the listener. It is idempotent.
func (c *Conn) untrack() {
	c.ln.mu.Lock()
	defer c.ln.mu.Unlock()
	if _, tracked := c.ln.conns[c]; !tracked {
		return
	}
	delete(c.ln.conns, c)
	c.ln.checkIdleLocked()
	c.ln.wg.Done()
}
