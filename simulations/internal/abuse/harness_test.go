package abuse

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

var heavy = flag.Bool("heavy", false, "run at full scale against an agent process")

func TestMain(m *testing.M) {
	rhumbtest.MinParallel(3) // the parallel tests wait for the gateway's timeouts
	// net/http sleeps for 500 ms before it closes a connection with an unread body, which is longer than goleak waits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// waitTimeout bounds waiting on a loaded machine.
const waitTimeout = 2 * time.Minute

// scaled returns full with -heavy and quick otherwise.
func scaled(quick, full int) int {
	if *heavy {
		return full
	}
	return quick
}

// parallelUnlessHeavy lets tests that mostly wait for timeouts overlap. With -heavy they
// run alone, because their resource usage is reported.
func parallelUnlessHeavy(t *testing.T) {
	t.Helper()
	if !*heavy {
		t.Parallel()
	}
}

// limits holds the gateway limits that tests adjust.
type limits struct {
	head        gateway.HeadLimits
	connections guard.Limits
	bodyStall   time.Duration // in-process only; not configurable in an agent
	clientStall time.Duration
	body        int64
}

// victim is a gateway under attack, and the pod behind it.
type victim struct {
	t     *testing.T
	addr  string
	pod   *pod
	agent *agent // nil if the gateway is in this process

	registry *prometheus.Registry // nil with an agent process
	mu       sync.Mutex
	seen     []core.ObservationKind // recorded pod failures; guarded by mu
}

// attack starts a gateway. tune may be nil.
func attack(t *testing.T, tune func(*limits)) *victim {
	t.Helper()
	slowtest.SkipShort(t, "it loads a gateway in real time")
	l := limits{head: gateway.DefaultHeadLimits(), connections: guard.DefaultLimits(), bodyStall: proxy.DefaultLimits().BodyStall, clientStall: proxy.DefaultLimits().ClientStall, body: proxy.DefaultLimits().Body}
	l.head.Time = time.Minute // so that an attack ends within waitTimeout
	if tune != nil {
		tune(&l)
	}
	v := &victim{t: t, pod: newPod(t)}
	if *heavy {
		v.agent = startAgent(t, v.pod.addr, l)
		v.addr = v.agent.addr
		return v
	}
	v.registry = prometheus.NewRegistry()
	kept := placement.DefaultOptions("here")
	kept.Pool.Registry, kept.Queue.Registry = v.registry, v.registry
	local := placement.New(kept)
	pods := local.Pool
	now := time.Now()
	pods.SetPods(now, []core.Pod{{ID: "a", HTTP: netip.MustParseAddrPort(v.pod.addr), Models: []core.PodModel{{Name: "llama", Slots: 4000}}}})
	pods.SetChecks(now, "a", "llama", verdict.Checks{Finding: verdict.Passing})
	o := proxy.DefaultOptions(local)
	o.Limits.BodyStall, o.Limits.ClientStall, o.Limits.Body = l.bodyStall, l.clientStall, l.body
	o.Observe, o.Registry = v.observe, v.registry
	forward := proxy.New(o)
	watch := guard.New(guard.Options{Limits: l.connections, Registry: v.registry})
	server := httptest.NewUnstartedServer(nil)
	server.Config = gateway.NewServer(gateway.New(gateway.DefaultOptions(gatewaytest.Through(forward))), l.head, slog.New(slog.DiscardHandler))
	watch.Attach(server.Config)
	v.addr = server.Listener.Addr().String()
	watched, ended := watch.Listen(server.Listener), make(chan error, 1)
	go func() { ended <- server.Config.Serve(checkedListener{watched}) }()
	t.Cleanup(func() {
		_ = server.Config.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
		forward.CloseIdle()
	})
	return v
}

func (v *victim) observe(o core.Observation) {
	if o.Kind != core.SawServed {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.seen = append(v.seen, o.Kind)
	}
}

// metrics returns the gateway's metrics in text format.
func (v *victim) metrics() string {
	v.t.Helper()
	if v.agent != nil {
		return v.agent.metrics(v.t)
	}
	shown := httptest.NewRecorder()
	promhttp.HandlerFor(v.registry, promhttp.HandlerOpts{}).ServeHTTP(shown, httptest.NewRequestWithContext(context.Background(), http.MethodGet, "/metrics", http.NoBody))
	return shown.Body.String()
}

// dial connects to the gateway.
func (v *victim) dial() net.Conn {
	v.t.Helper()
	c, err := v.tryDial()
	if err != nil {
		v.t.Fatal(err)
	}
	return c
}

func (v *victim) tryDial() (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: waitTimeout}).DialContext(context.Background(), "tcp", v.addr)
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(2 * waitTimeout))
}

// pod is a fake backend controlled by the request body.
type pod struct {
	addr     string
	received atomic.Int64 // inference requests received
	open     atomic.Int64 // inference requests in flight
	dies     atomic.Bool  // drop every connection
	quit     chan struct{}
}

func newPod(t *testing.T) *pod {
	t.Helper()
	p := &pod{quit: make(chan struct{})}
	server := httptest.NewUnstartedServer(p)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.Start()
	p.addr = server.Listener.Addr().String()
	t.Cleanup(func() {
		close(p.quit)
		server.Close()
	})
	return p
}

// ServeHTTP obeys the JSON string in the body: "hang" never responds, "drip" sends
// periodic events and "pour" sends data endlessly. Otherwise it returns the body's
// length.
func (p *pod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		return // health probe
	}
	p.received.Add(1)
	p.open.Add(1)
	defer p.open.Add(-1)
	if p.dies.Load() {
		panic(http.ErrAbortHandler)
	}
	var head bytes.Buffer
	n, err := io.Copy(io.Discard, io.TeeReader(r.Body, &capped{&head}))
	if err != nil {
		return
	}
	switch strings.Trim(head.String(), `"`) {
	case "hang":
		p.pause(r, waitTimeout*5)
	case "drip":
		w.Header().Set("Content-Type", "text/event-stream")
		for p.pause(r, 20*time.Millisecond) {
			_, _ = io.WriteString(w, "data: x\n\n")
			_ = http.NewResponseController(w).Flush()
		}
	case "pour":
		for p.pause(r, time.Duration(scaled(0, 100))*time.Millisecond) {
			if _, err := w.Write(endlessChunk); err != nil {
				return
			}
		}
	default:
		_, _ = fmt.Fprint(w, n)
	}
}

// endlessChunk is the chunk that "pour" writes. With -heavy it is limited to ten per second
// (160 kB/s, 16 times a real generation). A thousand unthrottled streams would starve
// this process, and the agent would rightly eject the pod for missed probes.
var endlessChunk = make([]byte, 16<<10)

// pause waits for d. It returns false if the request or the test ends first.
func (p *pod) pause(r *http.Request, d time.Duration) bool {
	select {
	case <-r.Context().Done():
		return false
	case <-p.quit:
		return false
	case <-time.After(d):
		return true
	}
}

// capped keeps the first 8 bytes written to it.
type capped struct{ *bytes.Buffer }

func (c *capped) Write(p []byte) (int, error) {
	_, _ = c.Buffer.Write(p[:min(len(p), max(0, 8-c.Len()))])
	return len(p), nil
}

// bystanders are a normal client and a stream that an attack must not affect.
type bystanders struct {
	v      *victim
	name   string
	client *http.Client
	stop   chan struct{}
	cut    atomic.Bool // the stream ended early
	end    func()      // stops them and waits for them, once
	all    sync.WaitGroup

	mu     sync.Mutex
	took   []time.Duration // under mu
	events atomic.Int64

	before, cpu float64 // the agent's initial memory in MiB and CPU time in seconds
	routines    int
}

// startBystanders starts the bystanders. name identifies the attack in the report.
func (v *victim) startBystanders(name string) *bystanders {
	v.t.Helper()
	b := &bystanders{v: v, name: name, stop: make(chan struct{}), client: &http.Client{Transport: &http.Transport{}}}
	stream := b.request("/v2/models/llama/generate_stream", "drip")
	if stream == nil {
		v.t.FailNow()
	}
	b.end = sync.OnceFunc(func() {
		close(b.stop)
		_ = stream.Body.Close()
		b.all.Wait()
		b.client.CloseIdleConnections()
	})
	v.t.Cleanup(b.end) // stop them even if the test fails
	b.all.Go(func() {
		defer stream.Body.Close()
		part := make([]byte, 1<<10)
		for {
			if _, err := stream.Body.Read(part); err != nil {
				select {
				case <-b.stop:
				default:
					v.t.Errorf("bystander stream was interrupted after %d events: %v", b.events.Load(), err)
					b.cut.Store(true)
				}
				return
			}
			b.events.Add(1)
		}
	})
	b.all.Go(func() {
		for { // at least once, however short the attack
			began := time.Now()
			res := b.request("/v2/models/llama/generate", "fine")
			if res == nil {
				return
			}
			text, err := io.ReadAll(res.Body)
			_ = res.Body.Close()
			if err != nil || string(text) != "6" {
				v.t.Errorf("a normal client got %d %q, %v", res.StatusCode, text, err)
			}
			b.mu.Lock()
			b.took = append(b.took, time.Since(began))
			b.mu.Unlock()
			select {
			case <-b.stop:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	})
	b.routines = runtime.NumGoroutine()
	if v.agent != nil {
		b.before, b.cpu = v.agent.begin(), v.agent.cpu()
	}
	return b
}

func (b *bystanders) request(path, word string) *http.Response {
	r, err := http.NewRequestWithContext(context.Background(), http.MethodPost, "http://"+b.v.addr+path, strings.NewReader(`"`+word+`"`))
	if err != nil {
		panic(err)
	}
	res, err := b.client.Do(r)
	if err != nil {
		b.v.t.Errorf("a normal client: %v", err)
		return nil
	}
	return res
}

// done checks that the bystanders still make progress, stops them and logs a report. The
// agent's memory may have grown by at most limit MiB.
func (b *bystanders) done(limit float64) {
	b.v.t.Helper()
	peak := 0.0
	line := fmt.Sprintf("%-34s", b.name)
	if b.v.agent != nil {
		peak = b.v.agent.peak()
		line += fmt.Sprintf(" memory %3.0f, peak %3.0f MiB, CPU %4.1f s,", b.before, peak, b.v.agent.cpu()-b.cpu)
	}
	events := b.events.Load()
	eventually(b.v.t, func() bool { return b.cut.Load() || b.events.Load() > events+2 }, "the bystander stream continues")
	b.end()
	slices.Sort(b.took)
	if len(b.took) == 0 {
		b.v.t.Fatal("no normal client was served")
	}
	b.v.t.Logf("%s bystanders: %d served, median %v, worst %v; %d events", line, len(b.took),
		b.took[len(b.took)/2].Round(10*time.Microsecond), b.took[len(b.took)-1].Round(time.Millisecond), events)
	if peak-b.before > limit {
		b.v.t.Errorf("memory grew by %.0f MiB, %.0f allowed", peak-b.before, limit)
	}
}

// eventually waits for a condition.
func eventually(t *testing.T, cond func() bool, what string) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !cond(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting for: %s", waitTimeout, what)
		}
		<-time.After(5 * time.Millisecond)
	}
}

// waitReleased waits until the gateway holds at most the given number of connections.
func (v *victim) waitReleased(but int) {
	v.t.Helper()
	eventually(v.t, func() bool { return v.connections() <= but }, "the gateway releases all connections")
}

func (v *victim) connections() int { return int(v.metric("rhumb_guard_connections")) }

// checkedListener adds the check of request headers to every connection, all of which net/http serves here.
type checkedListener struct{ net.Listener }

func (l checkedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return heads.Check(c), nil
}
