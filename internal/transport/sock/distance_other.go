//go:build !linux

package sock

import "net"

// TuneForDistance has an effect only on Linux.
func TuneForDistance(net.Conn) {}

// CongestionControl is known only on Linux.
func CongestionControl() string { return "" }
