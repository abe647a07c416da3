package sock

import (
	"net"
	"runtime"
)

// Coalesce lets the writes on a connection share packets, which pays when it carries many requests, as
// with HTTP/2. Sending a packet costs several times more than the system call. A write is held back only
// until the goroutines that are ready to run have had their turn.
//
// c may wrap the result of [Wrap] through NetConn methods. Coalesce ignores any other connection, and
// must be called before the connection is shared between goroutines.
func Coalesce(c net.Conn) {
	if inner, ok := Find[*conn](c); ok {
		inner.out.hold = canHold
	}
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
