package tritontest

import (
	"net/netip"
	"os"
	"syscall"
)

// reserve binds a socket to a free port of an IPv4 address whose port is 0, and returns the bound
// address. The socket does not listen, so connections are refused and a listener can bind the same
// port, but the kernel gives the port to no other socket. It returns any other address unchanged,
// with a nil file, as it does if the reservation fails.
func reserve(address string) (string, *os.File) {
	want, err := netip.ParseAddrPort(address)
	if err != nil || want.Port() != 0 || !want.Addr().Is4() {
		return address, nil
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return address, nil
	}
	holder := os.NewFile(uintptr(fd), "reserved port")
	if syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) == nil &&
		syscall.Bind(fd, &syscall.SockaddrInet4{Addr: want.Addr().As4()}) == nil {
		name, _ := syscall.Getsockname(fd)
		if bound, ok := name.(*syscall.SockaddrInet4); ok {
			return netip.AddrPortFrom(want.Addr(), uint16(bound.Port)).String(), holder //nolint:gosec // a port has 16 bits
		}
	}
	_ = holder.Close()
	return address, nil
}
