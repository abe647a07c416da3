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

// tcpInfo returns the kernel's description of c, or that of an idle connection if there is none. It fails if c is closed.
func tcpInfo(c net.Conn) (syscall.TCPInfo, error) {
	info, size := syscall.TCPInfo{State: established}, uint32(syscall.SizeofTCPInfo)
	socket, ok := c.(syscall.Conn)
	if !ok {
		return info, nil
	}
	raw, err := socket.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			_, _, _ = syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		})
	}
	return info, err
}

// Unacknowledged returns the [Retransmissions.Downtime] of c. It is zero for a peer that is idle or does not read, and
// for a connection that is closed or not TCP.
func Unacknowledged(c net.Conn) time.Duration {
	info, err := tcpInfo(c)
	if err != nil {
		return 0
	}
	return unacknowledged(&info)
}

func unacknowledged(info *syscall.TCPInfo) time.Duration {
	return Retransmissions{
		Count:      info.Retransmits,
		Timeout:    time.Duration(info.Rto) * time.Microsecond,
		RoundTrip:  time.Duration(info.Rtt) * time.Microsecond,
		SinceSent:  time.Duration(info.Last_data_sent) * time.Millisecond,
		SinceReply: time.Duration(info.Last_ack_recv) * time.Millisecond,
	}.Downtime()
}

func stateOf(c net.Conn, age time.Duration) State {
	info, err := tcpInfo(c)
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
