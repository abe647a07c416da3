// Package hostnet opens the sockets of commands and daemons for which no option exists. A test that runs whole command
// lines in virtual time replaces its variables. Nothing else may.
package hostnet

import (
	"context"
	"net"
)

var (
	// Listen opens a stream listener.
	Listen = new(net.ListenConfig).Listen
	// ListenPacket opens a director's UDP sockets for DNS. Nil leaves that to the name server.
	ListenPacket func(ctx context.Context, network, address string) (net.PacketConn, error)
	// Dialer returns the function that connects with the given settings.
	Dialer = func(d *net.Dialer) DialFunc { return d.DialContext }
)

// DialFunc is like [net.Dialer.DialContext].
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)
