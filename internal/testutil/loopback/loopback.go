// Package loopback gives a test process a loopback address of its own.
//
// The tests of several packages run at once, and the kernel gives a port of 127.0.0.1 to the next process as soon as
// it is free. A server there can receive requests for its predecessor, and a closed port can begin to answer.
package loopback

import (
	"net/netip"
	"os"
)

// AnyPort returns this process's address with port 0, for a listener. Demos and drills do not use 127.255.0.0/16.
func AnyPort() string {
	host := 1 + os.Getpid()%(1<<16-2) // neither the first address nor the broadcast address
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 255, byte(host >> 8), byte(host)}), 0).String()
}
