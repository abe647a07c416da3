package connect

import (
	"net"
	"testing"
)

// lingeringConn records whether closing it discards the data that its peer has not received.
type lingeringConn struct {
	net.Conn
	discards bool
}

func (*lingeringConn) Close() error { return nil }

func (c *lingeringConn) SetLinger(seconds int) error {
	c.discards = seconds == 0
	return nil
}

func TestLostGatewayGetsNoLateRequest(t *testing.T) {
	socket := new(lingeringConn)
	conn := &regionConn{Conn: socket, region: new(region)}
	if err := conn.Close(); err != nil || !socket.discards {
		t.Errorf("closing returned %v, and discards data: %t", err, socket.discards)
	}
}
