package clients

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// RTT returns the minimum RTT that the kernel has measured on a TCP connection,
// or 0 if unknown.
func RTT(c net.Conn) core.Micros {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	var info *unix.TCPInfo
	err = raw.Control(func(fd uintptr) { info, _ = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	// The kernel reports the maximum uint32 when it has no sample.
	if err != nil || info == nil || info.Min_rtt >= uint32(maxRTT/time.Microsecond) {
		return 0
	}
	return core.Micros(info.Min_rtt)
}
