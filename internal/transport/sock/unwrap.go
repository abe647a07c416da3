package sock

import (
	"crypto/tls"
	"net"
)

type wrapper interface{ NetConn() net.Conn }

// Find returns the outermost connection of type T among c and those that it wraps, as their NetConn
// methods tell.
func Find[T any](c net.Conn) (found T, ok bool) {
	for {
		if found, ok = c.(T); ok {
			return found, true
		}
		w, wraps := c.(wrapper)
		if !wraps {
			return found, false
		}
		c = w.NetConn()
	}
}

// Direct returns the result of [Wrap] inside c, or c if there is none or TLS is in between. The caller
// must know that no other wrapper changes the bytes.
func Direct(c net.Conn) net.Conn {
	_, encrypted := Find[*tls.Conn](c)
	if inner, ok := Find[*conn](c); ok && !encrypted {
		return inner
	}
	return c
}
