package rpc

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// multiplexed marks connections as multiplexed on Accept, so that Close untracks them even if a
// stopping server closes them before the handshake.
type multiplexed struct{ *socket.Listener }

// Accept returns the next connection.
func (m multiplexed) Accept() (net.Conn, error) {
	c, err := m.Listener.Accept()
	if tracked, ok := c.(*socket.Conn); ok {
		tracked.Multiplex()
	}
	return c, err
}

// handshake implements plaintext transport credentials. It exposes the connection to handlers
// and blocks all writes, including ping acks, while the pod hangs.
type handshake struct {
	credentials.TransportCredentials
	server *Server
}

type connInfo struct {
	credentials.CommonAuthInfo
	conn *socket.Conn
}

func (connInfo) AuthType() string { return "insecure" }

// ServerHandshake wraps the connection and stores it in the AuthInfo.
func (h handshake) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := raw.(*socket.Conn)
	if !ok {
		return nil, nil, errors.New("server handshake: connection must come from a socket.Listener")
	}
	return gated{c, h.server}, connInfo{conn: c}, nil
}

func (h handshake) Clone() credentials.TransportCredentials { return h }

type gated struct {
	*socket.Conn
	server *Server
}

func (g gated) Write(b []byte) (int, error) {
	if !g.server.pass() {
		return 0, net.ErrClosed
	}
	return g.Conn.Write(b)
}

// connOf returns the connection that carries the RPC.
func connOf(ctx context.Context) *socket.Conn {
	p, _ := peer.FromContext(ctx)
	info, _ := p.AuthInfo.(connInfo)
	return info.conn
}
