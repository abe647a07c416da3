//go:build !linux

package clients

import (
	"net"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// RTT returns 0, because RTT measurement is implemented only on Linux.
func RTT(net.Conn) core.Micros { return 0 }
