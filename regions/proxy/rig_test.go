package proxy_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	llama    = core.ModelName("llama")
	patience = 20 * time.Second
)

// rig is a proxy behind a real server, in front of real listeners.
type rig struct {
	tb      testing.TB
	pool    *pool.Pool
	url     string
	addr    string
	client  *http.Client
	reg     *prometheus.Registry
	poolReg *prometheus.Registry
	local   *placement.Region
	proxy   *proxy.Proxy

	mu       sync.Mutex
	observed []core.Observation
}

// options are the settings of a proxy, and of the queue and the other regions that it uses.
type options struct {
	proxy.Options
	Admit admit.Options
	Spill place.Spiller
	// OnFree, if set, replaces the signal with which the pool wakes the queue.
	OnFree func(core.ModelName)
}

func defaultOptions() options {
	return options{Options: proxy.Options{Region: "here", Limits: proxy.DefaultLimits()}, Admit: admit.DefaultOptions()}
}

func (o options) start(pools pool.Options) (*placement.Region, *proxy.Proxy) {
	o.Admit.Now, o.Admit.Registry = o.Now, o.Registry
	pools.OnFree = o.OnFree
	o.Local = placement.New(placement.Options{ID: o.Region, Pool: pools, Queue: o.Admit})
	o.Local.Places.Spill = o.Spill
	return o.Local, proxy.New(o.Options)
}

// newRig starts a proxy in front of pods at the given addresses; they are named
// a, b, c … in that order.
func newRig(tb testing.TB, tune func(*options), pods ...string) *rig {
	tb.Helper()
	g := &rig{tb: tb, reg: prometheus.NewRegistry(), poolReg: prometheus.NewRegistry()}
	pools := pool.DefaultOptions()
	pools.Registry = g.poolReg
	pools.CacheOverflow = func(core.ModelName) conversations.Overflow { return conversations.Wait } // only for pods that report a size
	o := defaultOptions()
	o.Registry = g.reg
	if n := memoryOf(tb); n != nil {
		o.Dial = n.Dial
	}
	o.Admit.MaxWait = 100 * time.Millisecond // fail quickly if no slot is free
	o.Observe = func(seen core.Observation) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.observed = append(g.observed, seen)
	}
	if tune != nil {
		tune(&o)
	}
	g.local, g.proxy = o.start(pools)
	g.pool = g.local.Pool
	var set []core.Pod
	for i, addr := range pods {
		set = append(set, core.Pod{
			ID: core.PodID(rune('a' + i)), HTTP: netip.MustParseAddrPort(addr), GRPC: netip.MustParseAddrPort(addr), OpenAI: netip.MustParseAddrPort(addr),
			Models: []core.PodModel{{Name: llama, Slots: 8}},
		})
	}
	now := time.Now()
	g.pool.SetPods(now, set)
	for _, p := range set {
		g.pool.SetChecks(now, p.ID, llama, verdict.Checks{Finding: verdict.Passing})
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		model := llama
		if m := r.Header.Get("Test-Model"); m != "" {
			model = core.ModelName(m)
		}
		wait, _ := time.ParseDuration(r.Header.Get("Test-Wait")) // none by default
		var until time.Time
		if left, err := rpc.ParseTimeout(r.Header.Get(rpc.TimeoutHeader)); err == nil {
			until = time.Now().Add(left)
		}
		var hashes []uint64
		var promptBytes int
		if r.Header.Get("Test-Cache-Aware") != "" {
			hashes, promptBytes = []uint64{1}, prefix.Bytes(1)
		}
		g.proxy.Forward(w, r, &core.Query{Request: core.Request{
			Prefix: hashes, PromptBytes: promptBytes,
			Model: model, Client: netip.MustParseAddr("198.51.100.7"),
			Replayable: strings.Contains(r.URL.Path, "/generate") || strings.HasSuffix(r.URL.Path, "/ModelStreamInfer") || r.URL.Path == "/v1/completions",
			Streams:    strings.HasSuffix(r.URL.Path, "/generate_stream") || strings.HasSuffix(r.URL.Path, "/ModelStreamInfer") || r.URL.Path == "/v1/completions",
			Frontend:   frontendOf(r),
			NoSlot:     r.Header.Get("Test-NoSlot") != "",
			From:       core.RegionID(r.Header.Get(proxy.SpillHeader)),
			MaxWait:    wait,
			Until:      until,
		}})
	})}
	server.Protocols = new(http.Protocols) // those of the gateway's server
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	l := listen(tb)
	stop := gatewaytest.Serve(tb, server, l)
	g.url, g.addr = "http://"+l.Addr().String(), l.Addr().String()
	g.client = &http.Client{Transport: &http.Transport{DisableCompression: true, DialContext: dialer(tb)}}
	tb.Cleanup(func() {
		g.client.CloseIdleConnections()
		stop()
		g.waitForRelease()
		g.proxy.CloseIdle()
	})
	return g
}

// frontendOf is the frontend of a request.
func frontendOf(r *http.Request) core.Frontend {
	switch {
	case rpc.IsCall(r):
		return core.GRPC
	case strings.HasPrefix(r.URL.Path, "/v1/"):
		return core.OpenAI
	default:
		return core.HTTP
	}
}

// waitForRelease waits until every claim is released. A handler of HTTP/2 may outlive its
// connection, and with it the server's Close, by as long as it takes to notice.
func (g *rig) waitForRelease() {
	g.tb.Helper()
	rhumbtest.Eventually(g.tb, patience, func() bool {
		keys := len(g.proxy.Holders())
		return keys == 0 && !slices.ContainsFunc(g.metric("rhumb_proxy_in_flight"), func(held float64) bool { return held != 0 })
	}, "no request is in flight at the end")
}

// metric gives the values of a metric's children.
func (g *rig) metric(name string) (out []float64) {
	g.tb.Helper()
	families, err := g.reg.Gather()
	if err != nil {
		g.tb.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, m := range f.GetMetric() {
			out = append(out, m.GetGauge().GetValue()+m.GetCounter().GetValue())
		}
	}
	return out
}

// ended waits until n requests for llama have the given outcome.
func (g *rig) ended(end core.End, n int) {
	g.tb.Helper()
	want := fmt.Sprintf(`rhumb_proxy_requests_total{end=%q,model="llama"} %d`, end.String(), n)
	rhumbtest.Eventually(g.tb, patience, func() bool {
		text, err := testutil.CollectAndFormat(g.reg, expfmt.TypeTextPlain, "rhumb_proxy_requests_total")
		return err == nil && strings.Contains(string(text), want)
	}, want)
}

// observations returns the health observations so far, as "pod:kind".
func (g *rig) observations() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []string
	for _, s := range g.observed {
		out = append(out, string(s.Pod)+":"+s.Kind.String())
	}
	slices.Sort(out)
	return out
}

// post sends a request and reads the whole answer.
func (g *rig) post(path, body string, fields ...string) (*http.Response, string, error) {
	g.tb.Helper()
	req := newRequest(g.tb, http.MethodPost, g.url+path, strings.NewReader(body), fields...)
	return g.do(req)
}

func (g *rig) do(req *http.Request) (*http.Response, string, error) {
	res, err := g.client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, err := rhumbtest.ReadEvents(res)
	return res, text, err
}

// newRequest makes a request with fields given as name, value pairs.
func newRequest(tb testing.TB, method, url string, body io.Reader, fields ...string) *http.Request {
	tb.Helper()
	req, err := http.NewRequestWithContext(context.Background(), method, url, body)
	if err != nil {
		tb.Fatal(err)
	}
	for i := 0; i+1 < len(fields); i += 2 {
		req.Header.Add(fields[i], fields[i+1])
	}
	return req
}

// startPod serves a handler as a pod and gives its address.
func startPod(tb testing.TB, h http.HandlerFunc) string {
	tb.Helper()
	server := newUnstartedServer(tb, h)
	server.Start()
	tb.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.Listener.Addr().String()
}

// echo answers with its name and the length of what it was sent.
func echo(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprintf(w, "%s:%d", name, n)
	}
}

// rawPod accepts connections and gives each to serve, which is expected to
// close it.
func rawPod(tb testing.TB, serve func(net.Conn)) string {
	tb.Helper()
	l := listen(tb)
	var all sync.WaitGroup
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer c.Close()
				serve(c)
			})
		}
	})
	tb.Cleanup(func() {
		l.Close()
		all.Wait()
	})
	return l.Addr().String()
}

// refusingAddr returns an address that refuses connections.
func refusingAddr(tb testing.TB) string {
	tb.Helper()
	// The local end of an open connection refuses others, and no listener can take its port.
	l := listen(tb)
	conn, err := new(net.Dialer).DialContext(tb.Context(), "tcp", l.Addr().String())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		_ = conn.Close()
		_ = l.Close()
	})
	return conn.LocalAddr().String()
}

// readRequest reads one request off a raw pod's connection, body included.
func readRequest(c net.Conn) error {
	r, err := http.ReadRequest(bufio.NewReader(c))
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r.Body)
	return err
}

// dial opens a raw connection to the proxy.
func (g *rig) dial() net.Conn {
	g.tb.Helper()
	c, err := dialer(g.tb)(context.Background(), "tcp", g.addr)
	if err != nil {
		g.tb.Fatal(err)
	}
	g.tb.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
		g.tb.Fatal(err)
	}
	return c
}

// raw sends bytes and reads the answer's head and body until the connection or
// the answer ends.
func (g *rig) raw(payload string) (*http.Response, string, error) {
	g.tb.Helper()
	c := g.dial()
	if _, err := io.WriteString(c, payload); err != nil {
		g.tb.Fatal(err)
	}
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res, string(text), err
}
