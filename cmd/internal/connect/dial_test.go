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

func TestLostRegionGetsNoLateRequest(t *testing.T) {
	retired, open := new(lingeringConn), new(lingeringConn)
	r := new(region)
	first := &regionConn{Conn: retired, region: r}
	r.conns = map[*regionConn]struct{}{first: {}, {Conn: open, region: r}: {}}
	_ = first.Close()
	r.closeConns()
	if retired.discards || !open.discards {
		t.Errorf("data is discarded by an ordinary close: %t, and at the loss of the region: %t", retired.discards, open.discards)
	}
}
