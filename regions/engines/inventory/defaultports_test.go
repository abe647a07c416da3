package inventory

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
)

// tritonWith serves every port of a Triton with one model.
func tritonWith(model string, served, queuedMicros int) http.HandlerFunc {
	stats := fmt.Sprintf(`{"model_stats":[{"name":%q,"inference_stats":{"success":{"count":%d},"queue":{"ns":%d}}}]}`, model, served, queuedMicros*1000)
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case rpc.IsCall(r):
			report, _ := modelstats.Parse([]byte(stats))
			message, _ := report.Proto()
			rpc.Reply(w, message)
		case r.URL.Path == modelstats.Path:
			_, _ = fmt.Fprint(w, stats)
		case r.URL.Path == "/metrics":
			_, _ = fmt.Fprintf(w, "nv_inference_request_success{model=%q} %d\nnv_inference_queue_duration_us{model=%[1]q} %[3]d\n", model, served, queuedMicros)
		case r.URL.Path != "/v2/health/live":
			http.NotFound(w, r)
		}
	}
}

// host is an inventory of one pod whose default ports may be another server's.
type host struct {
	fixture
	listed core.Pod

	serversMu  sync.Mutex
	own, other http.HandlerFunc // nil refuses connections
}

func newHost(t *testing.T, port uint16, access Access) *host {
	h := &host{listed: core.Pod{ID: "p", HTTP: netip.AddrPortFrom(httpPort.Addr(), port), FindPorts: true}}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != h.listed.HTTP.String() && r.Header.Get("Authorization") != "" {
			t.Errorf("%s got the credential", r.Host)
		}
		h.serverAt(r.Host)(w, r)
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if h.serverAt(addr) == nil {
			return nil, syscall.ECONNREFUSED
		}
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	h.Inventory = New(dial, func(core.PodID) int { return 0 }, access, Timeouts{time.Minute, time.Minute}, slog.New(slog.NewTextHandler(&h.logs, nil)))
	h.SetPods([]core.Pod{h.listed})
	return h
}

func (h *host) serverAt(addr string) http.HandlerFunc {
	h.serversMu.Lock()
	defer h.serversMu.Unlock()
	if addr == h.listed.HTTP.String() {
		return h.own
	}
	return h.other
}

func (h *host) run(own, other http.HandlerFunc) {
	h.serversMu.Lock()
	defer h.serversMu.Unlock()
	h.own, h.other = own, other
}

func (h *host) wantPorts(t *testing.T, when string, want bool) {
	t.Helper()
	h.update(t.Context(), h.entries[0])
	h.SetPods([]core.Pod{h.listed})
	if pod := h.pod(); pod.GRPC.IsValid() != want || pod.Metrics.IsValid() != want {
		t.Errorf("%s: gRPC is at %v and metrics at %v, want them in use: %v\n%s", when, pod.GRPC, pod.Metrics, want, &h.logs)
	}
}

func TestDefaultPortsMustBeTheServers(t *testing.T) {
	unused, used := tritonWith("m", 0, 0), tritonWith("m", 3, 900)
	for _, tt := range []struct {
		name       string
		port       uint16
		credential string
		own, other http.HandlerFunc
		want       bool
	}{
		{"unused", 8000, "", unused, unused, true},
		{"used", 8000, "secret", used, used, true},
		{"rounded", 8000, "", used, tritonWith("m", 3, 898), true},
		{"unused, with a credential", 8000, "secret", unused, unused, false},
		{"second server on the host", 9000, "", unused, unused, false},
		{"other model", 8000, "", unused, tritonWith("n", 0, 0), false},
		{"twin with as many requests", 8000, "secret", used, tritonWith("m", 3, 800), false},
		{"unrelated service", 8000, "secret", used, http.NotFound, false},
		{"empty responses", 8000, "", unused, func(w http.ResponseWriter, _ *http.Request) { rpc.Reply(w, nil) }, false},
		{"closed", 8000, "", used, nil, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newHost(t, tt.port, Access{Credential: tt.credential})
			h.run(tt.own, tt.other)
			h.wantPorts(t, "at first", tt.want)
			h.Refresh("p")
			h.wantPorts(t, "later", tt.want)
			want := map[bool]int{false: len(defaultPorts)}[tt.want]
			if got := strings.Count(h.logs.String(), "agent.discovery"); got != want {
				t.Errorf("the remedy was logged %d times, want %d:\n%s", got, want, &h.logs)
			}
		})
	}
}

func TestDefaultPortsFollowTheServer(t *testing.T) {
	unused, used := tritonWith("m", 0, 0), tritonWith("m", 3, 900)
	h := newHost(t, 8000, Access{})
	h.wantPorts(t, "before it starts", false)
	h.run(unused, unused)
	h.wantPorts(t, "once it runs", true)
	h.run(used, unused)
	h.wantPorts(t, "once a request has exposed a twin", false)
	h.run(used, used)
	h.Refresh("p")
	h.wantPorts(t, "after a restart with the ports", true)
	h.run(used, nil)
	h.Refresh("p")
	h.wantPorts(t, "after a restart without them", false)
}
