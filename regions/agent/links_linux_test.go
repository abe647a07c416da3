package agent

import (
	"context"
	"net"
	"net/http"
	"sync"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func setCongestionControl(c net.Conn, name string) (err error) {
	raw, _ := c.(syscall.Conn).SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		err = syscall.SetsockoptString(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CONGESTION, name)
	})
	return err
}

// usesBBR reports false for a closed connection.
func usesBBR(c net.Conn) bool {
	var name [4]byte
	raw, _ := c.(syscall.Conn).SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		name, _ = syscall.GetsockoptInet4Addr(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CONGESTION)
	})
	return string(name[:3]) == "bbr"
}

// renoListener gives its connections the congestion control that every kernel has, and keeps them by their remote address.
type renoListener struct {
	net.Listener
	accepted *sync.Map
}

func (l renoListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		_ = setCongestionControl(c, "reno")
		l.accepted.Store(c.RemoteAddr().String(), c)
	}
	return c, err
}

func TestOnlyConnectionsBetweenGatewaysUseBBR(t *testing.T) {
	t.Parallel()
	pair, trust := webPair(t)
	m := newMembers(t)
	m.count = 1
	var accepted, dialed sync.Map

	o, pods := m.secureOptions("us", "big", pair, trust)
	listen := o.ListenStream
	o.ListenStream = func(ctx context.Context, network, address string) (net.Listener, error) {
		l, err := listen(ctx, network, address)
		return renoListener{l, &accepted}, err
	}
	us := m.startSecure(o, pods)
	us.get(us.url("/health"))
	accepted.Range(func(_, client any) bool {
		if usesBBR(client.(net.Conn)) {
			t.Error("the connection of a client has lost its congestion control")
		}
		if err := setCongestionControl(client.(net.Conn), "bbr"); err != nil {
			t.Skipf("the kernel does not offer BBR: %v", err)
		}
		return true
	})

	o, pods = m.secureOptions("eu", "small", pair, trust)
	o.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil && address == us.Addrs()[0].String() {
			_ = setCongestionControl(c, "reno")
			dialed.Store(c.LocalAddr().String(), c)
		}
		return c, err
	}
	eu := m.startSecure(o, pods)
	row := spillRowFrom("eu", "big", us.target(podSlots))
	row.Table = 1
	m.sends(eu, row)
	rhumbtest.Eventually(t, testTimeout, func() (isTuned bool) {
		res, _, err := eu.do(http.MethodPost, eu.url("/v2/models/big/generate"), unaryPrompt("q", 1))
		dialed.Range(func(address, near any) bool {
			far, ok := accepted.Load(address)
			isTuned = ok && usesBBR(near.(net.Conn)) && usesBBR(far.(net.Conn))
			return !isTuned
		})
		return isTuned && err == nil && core.RegionID(res.Header.Get(proxy.RegionHeader)) == us.opts.Region
	}, "both ends of a connection between gateways use BBR")
}
