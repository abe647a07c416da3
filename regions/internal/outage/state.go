//go:build linux && (amd64 || arm64)

package outage

import (
	"net"
	"syscall"
	"time"
	"unsafe"
)

// established is the kernel's TCP_ESTABLISHED.
const established = 1

func stateOf(c net.Conn, age time.Duration) State {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return Alive
	}
	info, size := syscall.TCPInfo{State: established}, uint32(syscall.SizeofTCPInfo) // it stays so if the call fails
	raw, err := socket.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			_, _, _ = syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		})
	}
	// Other responses may share the connection, so this one is judged by when the client sent its last acknowledgment.
	silence := time.Duration(info.Last_ack_recv)*time.Millisecond + time.Duration(info.Rtt/2)*time.Microsecond
	switch {
	case err != nil, info.State != established:
		return Closed
	case info.Unacked > 0 && silence > age:
		return Silent
	default:
		return Alive
	}
}
