//go:build !linux

package clients

import (
	"net"

	"github.com/rhumb-lb/rhumb/regions"
)

// RTT returns 0, because RTT measurement is implemented only on Linux.
func RTT(net.Conn) regions.Micros { return 0 }
