package sock

import (
	"errors"
	"net"
	"os"
)

// Park replaces a goroutine that would wait in read, which reads from c, for a long time. If read would have to wait,
// Park returns true, and calls resume on a new goroutine once that may have changed: when bytes arrive, the connection
// ends or is closed, or a read deadline is set. Meanwhile the connection has no stack and no buffer for its input.
//
// Park calls read once, to let the wrappers of c return what they have already received. Nothing else may read from c
// until Park returns false or resume is called.
func Park(c net.Conn, read func() error, resume func()) bool {
	inner, ok := Find[*conn](c)
	if !ok {
		return false
	}
	d := &inner.in
	d.setProbing(true)
	err := read()
	d.setProbing(false)
	if !errors.Is(err, os.ErrDeadlineExceeded) || !watchInput(inner) {
		return false
	}
	trimTLS(c)
	parked := d.park(func() {
		forgetEvents(inner)
		resume()
	})
	if !parked {
		forgetEvents(inner)
	}
	return parked
}

// setProbing makes reads time out at once, or ends that. It forgets earlier wakes.
func (d *direction) setProbing(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.probing, d.woken = on, false
}

// park arranges for the next wake to call resume. It returns false if that has already come, or if there is a deadline.
func (d *direction) park(resume func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.woken || !d.deadline.IsZero() {
		return false
	}
	d.resume = resume
	return true
}

func (d *direction) wake() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wakeLocked()
}

func (d *direction) wakeLocked() {
	if d.woken = true; d.resume != nil {
		go d.resume()
		d.resume = nil
	}
}

// Close closes the socket, and resumes a parked reader.
func (c *conn) Close() error {
	defer c.in.wake()
	return c.Conn.Close()
}
