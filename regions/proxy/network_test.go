package proxy_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/loopback"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// memoryNetworks has the *memnet.Network of each testing.TB that runs in virtual time. All others use sockets.
var memoryNetworks sync.Map

// inVirtualTime runs a test whose rigs, pods and clients are connected in memory. A test that lets a limit expire
// needs it: in real time, a busy machine can use up the limit before the request has reached the pod.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		memoryNetworks.Store(t, new(memnet.Network))
		t.Cleanup(func() { memoryNetworks.Delete(t) })
		test(t)
	})
}

// runInVirtualTime is inVirtualTime for a subtest.
func runInVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inVirtualTime(t, test) })
}

// memoryOf returns the test's network, or nil if it uses sockets.
func memoryOf(tb testing.TB) *memnet.Network {
	stored, _ := memoryNetworks.Load(tb)
	n, _ := stored.(*memnet.Network)
	return n
}

func listen(tb testing.TB) net.Listener {
	tb.Helper()
	if n := memoryOf(tb); n != nil {
		return n.Listen()
	}
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", loopback.AnyPort())
	if err != nil {
		tb.Fatal(err)
	}
	return l
}

// dialer returns the function with which a test's clients reach its listeners.
func dialer(tb testing.TB) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if n := memoryOf(tb); n != nil {
		return n.Dial
	}
	return new(net.Dialer).DialContext
}

// newUnstartedServer is [httptest.NewUnstartedServer] on the test's network.
func newUnstartedServer(tb testing.TB, h http.HandlerFunc) *httptest.Server {
	tb.Helper()
	return &httptest.Server{Listener: listen(tb), Config: &http.Server{Handler: h}}
}
