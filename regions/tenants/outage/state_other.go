//go:build !linux || !(amd64 || arm64)

package outage

import (
	"net"
	"time"
)

// Unacknowledged returns zero, because the kernel is not asked on this platform.
func Unacknowledged(net.Conn) time.Duration { return 0 }

func stateOf(net.Conn, time.Duration) State { return Alive }
