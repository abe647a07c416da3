//go:build !linux

package sock

import "net"

// TuneForDistance has an effect only on Linux.
func TuneForDistance(net.Conn) {}
