package inventory

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/loopback"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// port is a real server that counts its connections.
type port struct {
	*httptest.Server
	opened, open atomic.Int32
	status       atomic.Int32
}

func startPort(t *testing.T) *port {
	p := &port{}
	p.status.Store(http.StatusOK)
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(p.status.Load()))
		_, _ = io.WriteString(w, `{"data":[{"id":"m"}]}`)
	}))
	_ = p.Listener.Close()
	var err error
	if p.Listener, err = new(net.ListenConfig).Listen(t.Context(), "tcp", loopback.AnyPort()); err != nil {
		t.Fatal(err)
	}
	p.Config.Protocols = new(http.Protocols)
	p.Config.Protocols.SetHTTP1(true)
	p.Config.Protocols.SetUnencryptedHTTP2(true)
	p.Start()
	t.Cleanup(p.Close)
	return p
}

func (p *port) addr() netip.AddrPort { return netip.MustParseAddrPort(p.Listener.Addr().String()) }

// countedConn is a client's connection to a port.
type countedConn struct {
	net.Conn
	to *port
}

func (c countedConn) Close() error {
	c.to.open.Add(-1)
	return c.Conn.Close()
}

// threePorts returns an inventory of a pod with a KServe, a gRPC and an OpenAI port. cut breaks all its connections.
func threePorts(t *testing.T) (f *fixture, ports [core.OpenAI + 1]*port, cut func()) {
	byAddr := map[string]*port{}
	for i := range ports {
		ports[i] = startPort(t)
		byAddr[ports[i].addr().String()] = ports[i]
	}
	var conns []net.Conn
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		conns = append(conns, conn)
		byAddr[addr].opened.Add(1)
		byAddr[addr].open.Add(1)
		return countedConn{conn, byAddr[addr]}, nil
	}
	f = &fixture{Inventory: New(dial, func(core.PodID) int { return 0 }, Access{}, Timeouts{time.Minute, time.Minute}, slog.New(slog.DiscardHandler))}
	f.SetPods([]core.Pod{{
		ID: "p", Models: []core.PodModel{{Name: "m"}},
		HTTP: ports[core.HTTP].addr(), GRPC: ports[core.GRPC].addr(), OpenAI: ports[core.OpenAI].addr(),
	}})
	return f, ports, func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
}

func TestOnlySecondaryPortsKeepTheirConnections(t *testing.T) {
	f, ports, _ := threePorts(t)
	main, grpc, openai := ports[core.HTTP], ports[core.GRPC], ports[core.OpenAI]
	for range 10 {
		f.wantProbe(t, "healthy", core.SawReady)
	}
	if main.opened.Load() < 10 || main.open.Load() != 0 || grpc.opened.Load() != 1 || openai.opened.Load() != 1 {
		t.Errorf("ten rounds opened %d KServe, %d gRPC and %d OpenAI connections", main.opened.Load(), grpc.opened.Load(), openai.opened.Load())
	}
	main.status.Store(http.StatusServiceUnavailable)
	if f.wantProbe(t, "stopping", core.SawNotReady); grpc.open.Load()+openai.open.Load() != 0 {
		t.Error("a stopping pod has open connections")
	}

	main.status.Store(http.StatusOK)
	f.entries[0].checked = time.Time{}
	ctx, remove := context.WithCancel(t.Context())
	if f.Check(ctx, *f.pod(), func(core.ModelName, core.ObservationKind) {}); grpc.open.Load()+openai.open.Load() != 2 {
		t.Error("a recovered pod keeps no connections")
	}
	remove()
	rhumbtest.Eventually(t, time.Minute, func() bool { return grpc.open.Load()+openai.open.Load() == 0 }, "the closing of a removed pod's connections")
}

func TestKeptConnectionHidesNoFailure(t *testing.T) {
	for _, secondary := range []core.Frontend{core.GRPC, core.OpenAI} {
		f, ports, cut := threePorts(t)
		f.wantProbe(t, "healthy", core.SawReady)
		cut()
		f.wantProbe(t, "only the connections broke", core.SawReady)
		f.wantProbe(t, "connected again", core.SawReady)
		if secondary == core.OpenAI {
			ports[secondary].status.Store(http.StatusInternalServerError)
			f.wantProbe(t, "unhealthy", core.SawNotReady)
		}
		cut()
		ports[secondary].Close()
		f.wantProbe(t, "closed", core.SawRefused)
	}
}
