package sock

import (
	"net"
	"strings"
	"sync/atomic"
	"syscall"
)

var latestCongestionControl atomic.Value

// CongestionControl returns the algorithm that the kernel has given to the latest connection of [TuneForDistance], or "" before the first.
func CongestionControl() string {
	name, _ := latestCongestionControl.Load().(string)
	return name
}

// TuneForDistance prepares an established connection for a path between regions. It selects the congestion control BBR if
// the kernel offers it, because the usual CUBIC sends about 1 Mbit/s at a round trip of 150 ms and a loss of 1 %. It also
// limits the bytes that wait in the kernel, which later writes cannot overtake. Both affect only what this end sends.
func TuneForDistance(c net.Conn) {
	socket, ok := Find[syscall.Conn](c)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only on a closed connection
			_ = syscall.SetsockoptString(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CONGESTION, "bbr") // the default works too
			// Package syscall cannot get a string. This struct begins with 16 bytes, which is the size of a name.
			if name, err := syscall.GetsockoptIPv6Mreq(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CONGESTION); err == nil {
				latestCongestionControl.Store(strings.TrimRight(string(name.Multiaddr[:]), "\x00"))
			}
			limitUnsent(fd)
		})
	}
}
