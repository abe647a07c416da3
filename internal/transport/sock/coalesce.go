package sock

import (
	"net"
	"runtime"
	"time"
)

// Coalesce lets the writes on a connection share packets, which pays when it carries many requests, as
// with HTTP/2. Sending a packet costs several times more than the system call. A write is held back only
// if it closely follows another, and only until the goroutines that are ready to run have had their turn.
//
// c may wrap the result of [Wrap] through NetConn methods. Coalesce ignores any other connection, and
// must be called before the connection is shared between goroutines.
func Coalesce(c net.Conn) {
	if inner, ok := Find[*conn](c); ok {
		inner.out.coalesces = canHold
	}
}

// burstGap is the longest time between the writes of a burst. The tokens of a few streams are much further apart, so holding
// them back would only cost a second system call.
const burstGap = 200 * time.Microsecond

// processStart makes times cheap to take and to store.
var processStart = time.Now()

// isInBurst reports whether a write that begins now closely follows the previous one.
func (d *direction) isInBurst() bool {
	previous := d.lastWrite
	d.lastWrite = time.Since(processStart)
	return d.lastWrite-previous < burstGap
}

// schedulePush makes sure that the bytes that the kernel is holding back will be sent.
func (c *conn) schedulePush() {
	if c.pushing.Swap(true) {
		return
	}
	go func() {
		runtime.Gosched()
		c.pushing.Store(false)
		_ = c.raw.Control(push) // fails only on a closed connection, which has sent its bytes
	}()
}
