package sock

import (
	"net"
	"syscall"
)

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
			limitUnsent(fd)
		})
	}
}
