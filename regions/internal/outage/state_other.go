//go:build !linux || !(amd64 || arm64)

package outage

import (
	"net"
	"time"
)

func stateOf(net.Conn, time.Duration) State { return Alive }
