package agent

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

var ingressAddr = netip.MustParseAddrPort("192.0.2.1:8000")

// ingress is a standalone agent in virtual time, all of whose pods are behind one handler.
type ingress struct {
	*Agent
	t        *testing.T
	client   *http.Client
	requests atomic.Int64 // that the handler has got
	pods     chan []core.Pod

	mu  sync.Mutex
	log strings.Builder
}

// behindIngress returns the pod of a URL, as if its host name led to the ingress.
func behindIngress(t *testing.T, url string) core.Pod {
	t.Helper()
	pod, err := discovery.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	pod.ID, pod.HTTP = pod.ID+core.PodID(pod.Path), ingressAddr
	return pod
}

// startIngress runs an agent until the test ends. A connection to the handler takes connectTime.
func startIngress(t *testing.T, o Options, connectTime time.Duration, handler http.HandlerFunc, pods ...core.Pod) *ingress {
	t.Helper()
	g := &ingress{t: t, pods: make(chan []core.Pod, 1)}
	g.pods <- pods
	from := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 3), Port: 1}
	front, back := memnet.Listen(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 80}), memnet.Listen(net.TCPAddrFromAddrPort(ingressAddr))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.requests.Add(1)
		handler(w, r)
	})}
	go func() { _ = server.Serve(back) }()
	o.Admin.Listen, o.Linger, o.Sources = "", 0, []discovery.Source{podChannel(g.pods)}
	o.Logger = slog.New(slog.NewTextHandler(g, &slog.HandlerOptions{Level: slog.LevelDebug}))
	o.ListenStream = func(context.Context, string, string) (net.Listener, error) { return front, nil }
	o.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
		if !strings.HasPrefix(addr, "192.0.2.") || !sleepUnlessDone(ctx, connectTime) {
			return nil, fmt.Errorf("cannot connect to %s", addr)
		}
		return back.Dial(ctx, from)
	}
	var err error
	if g.Agent, err = New(o); err != nil {
		t.Fatal(err)
	}
	g.client = &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return front.Dial(ctx, from) },
	}}
	ended := make(chan error, 1)
	go func() { ended <- g.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
		_ = server.Close()
		<-time.After(time.Minute)
		if t.Failed() {
			t.Log(g.logged())
		}
	})
	<-time.After(time.Second)
	return g
}

// podChannel is a source that emits what it receives.
type podChannel chan []core.Pod

func (podChannel) Report(*slog.Logger, *discovery.Metrics) {}
func (podChannel) LetSleep()                               {}
func (podChannel) LeftOut() map[core.PodID]string          { return nil }

func (c podChannel) Run(ctx context.Context, emit func([]core.Pod)) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case pods := <-c:
			emit(pods)
		}
	}
}

func (g *ingress) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.log.Write(p)
}

func (g *ingress) logged() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.log.String()
}

// wantServed requires status 200 for a request, and a response that contains want.
func (g *ingress) wantServed(path, body, want string) {
	g.t.Helper()
	res, err := g.client.Post("http://localhost"+path, "application/json", strings.NewReader(body))
	if err != nil {
		g.t.Error(err)
		return
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || !strings.Contains(string(got), want) {
		g.t.Errorf("%s: status %d, body %s, error %v; want %q", body, res.StatusCode, got, err, want)
	}
}

// wantModel requires that a model's request reaches the [serveModel] of that name.
func (g *ingress) wantModel(name string) {
	g.t.Helper()
	g.wantServed("/v1/completions", `{"model":"`+name+`","prompt":"hi"}`, "from "+name)
}

// wantLeftOut requires that exactly the given pods are left out, each with a reason that contains the given text.
func (g *ingress) wantLeftOut(want map[string]string) {
	g.t.Helper()
	got := g.Backends().LeftOut
	matches := len(got) == len(want)
	for _, l := range got {
		matches = matches && want[l.Pod] != "" && strings.Contains(l.Reason, want[l.Pod])
	}
	if !matches {
		g.t.Errorf("left out: %+v, want %v", got, want)
	}
}

// serveModel responds as a server of no known engine with one model.
func serveModel(w http.ResponseWriter, path, name string) {
	switch path {
	case "/v1/models":
		fmt.Fprintf(w, `{"data":[{"id":%q}]}`, name)
	case "/v1/completions":
		fmt.Fprintf(w, `{"choices":[{"text":"from %s","finish_reason":"stop"}]}`, name)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}
