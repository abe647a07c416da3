package guard

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const patience = 20 * time.Second

// fakeConn is a fake connection that records Close.
type fakeConn struct {
	net.Conn
	from   net.Addr
	closed bool
}

func (v *fakeConn) RemoteAddr() net.Addr { return v.from }
func (v *fakeConn) Close() error         { v.closed = true; return nil }

func from(address string) *fakeConn {
	return &fakeConn{from: net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(address), 4711))}
}

// TestConnectionEviction checks which connection is evicted or refused at each step.
func TestConnectionEviction(t *testing.T) {
	type step struct {
		what string // connect, send, idle, end
		who  string
		out  string // connection evicted, or "refused"
	}
	for name, tt := range map[string]struct {
		limits    Limits
		addresses map[string]string
		steps     []step
	}{
		"no limit": {
			Limits{}, map[string]string{"a": "192.0.2.1", "b": "192.0.2.1", "c": "192.0.2.1"},
			[]step{{"connect", "a", ""}, {"connect", "b", ""}, {"connect", "c", ""}},
		},
		"busy ones are never closed": {
			Limits{Connections: 2}, map[string]string{"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3"},
			[]step{{"connect", "a", ""}, {"send", "a", ""}, {"connect", "b", ""}, {"send", "b", ""}, {"connect", "c", "refused"}, {"end", "a", ""}, {"connect", "c", ""}},
		},
		"the longest idle goes first": {
			Limits{Connections: 2}, map[string]string{"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3", "d": "192.0.2.4"},
			[]step{
				{"connect", "a", ""}, {"send", "a", ""}, {"connect", "b", ""}, {"send", "b", ""}, {"idle", "b", ""}, {"idle", "a", ""},
				{"connect", "c", "b"}, {"send", "c", ""}, {"connect", "d", "a"},
			},
		},
		"an unused connection is closed before an idle one": {
			Limits{Connections: 2}, map[string]string{"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3"},
			[]step{{"connect", "a", ""}, {"send", "a", ""}, {"idle", "a", ""}, {"connect", "b", ""}, {"connect", "c", "b"}},
		},
		"old idle connections give way to a burst": {
			Limits{Connections: 3}, map[string]string{"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3", "d": "192.0.2.3"},
			[]step{
				{"connect", "a", ""}, {"send", "a", ""}, {"idle", "a", ""}, {"connect", "b", ""}, {"send", "b", ""}, {"idle", "b", ""},
				{"connect", "c", ""}, {"connect", "d", "a"},
			},
		},
		"a client makes room among its own": {
			Limits{Connections: 9, PerClient: 2}, map[string]string{"x": "192.0.2.9", "a": "192.0.2.1", "b": "192.0.2.1", "c": "192.0.2.1", "d": "::ffff:192.0.2.1"},
			[]step{
				{"connect", "x", ""}, {"connect", "a", ""}, {"send", "a", ""}, {"connect", "b", ""}, {"connect", "c", "b"},
				{"send", "c", ""}, {"connect", "d", "refused"}, {"idle", "a", ""}, {"connect", "d", "a"},
			},
		},
		"a /64 is one client": {
			Limits{PerClient: 1}, map[string]string{"a": "2001:db8:0:1::1", "b": "2001:db8:0:1:ffff::2", "c": "2001:db8:0:2::1"},
			[]step{{"connect", "a", ""}, {"send", "a", ""}, {"connect", "b", "refused"}, {"connect", "c", ""}},
		},
		"proxies are many clients": {
			Limits{PerClient: 1, Exempt: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}, map[string]string{"a": "10.0.0.1", "b": "10.0.0.1"},
			[]step{{"connect", "a", ""}, {"send", "a", ""}, {"connect", "b", ""}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := New(Options{Limits: tt.limits})
			here, conns := map[string]*fakeConn{}, map[string]*conn{}
			for who, address := range tt.addresses {
				here[who] = from(address)
			}
			for i, s := range tt.steps {
				out := ""
				switch v := here[s.who]; s.what {
				case "connect":
					if conns[s.who] = g.track(v); conns[s.who] == nil {
						out = "refused"
					}
				case "send":
					g.onConnState(conns[s.who], http.StateActive)
				case "idle":
					g.onConnState(conns[s.who], http.StateIdle)
				case "end":
					_ = conns[s.who].Close()
					v.closed = false
				}
				for who, v := range here {
					if v.closed {
						out, v.closed = who, false
						_ = conns[who].Close() // the server notices later
						v.closed = false
					}
				}
				if out != s.out {
					t.Fatalf("step %d, %s %s: out is %q, want %q", i, s.what, s.who, out, s.out)
				}
			}
		})
	}
}

// TestClosedConnectionsLeaveNoState checks that no state remains after all connections close, in any order.
func TestClosedConnectionsLeaveNoState(t *testing.T) {
	g := New(Options{Limits: Limits{Connections: 50, PerClient: 3}})
	var all []*conn
	for i := range 500 {
		if c := g.track(from(fmt.Sprintf("192.0.2.%d", i%40))); c != nil {
			all = append(all, c)
		}
		for k, c := range all {
			if on := withConn(t.Context(), c); (i+k)%5 == 0 {
				ForPeer(on)
			} else {
				ForModel(on, core.ModelName(fmt.Sprint((i+k)%7)))
			}
			g.onConnState(c, []http.ConnState{http.StateActive, http.StateIdle}[(i+k)%2])
			if (i+k)%17 == 0 {
				_ = c.Close()
			}
		}
	}
	for _, c := range all {
		_ = c.Close()
		_ = c.Close()
		g.onConnState(c, http.StateIdle)
		ForModel(withConn(t.Context(), c), "llama") // a request that goes on
	}
	if len(all) < 50 || g.Connections() != 0 || len(g.conns) != 0 || len(g.clients) != 0 || len(g.uses) != 0 || g.all.idle.Len() != 0 || g.all.silent.Len() != 0 {
		t.Errorf("%d of %d connections, %d clients, %d idle, %d silent are left", g.Connections(), len(all), len(g.clients), g.all.idle.Len(), g.all.silent.Len())
	}
}

// TestLeaveDoesNotCompound checks that Leave selects only the model's connections, and that
// repeated calls do not compound.
func TestLeaveDoesNotCompound(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		g := New(Options{Registry: reg})
		const n = 2000
		connect := func(model core.ModelName) {
			for range n {
				ForModel(withConn(t.Context(), g.track(from("192.0.2.1"))), model)
			}
		}
		connect("llama")
		connect("mistral")
		for range n {
			ForPeer(withConn(t.Context(), g.track(from("192.0.2.1"))))
			g.track(from("192.0.2.1")) // no request yet
		}
		asked := func(of func(*conn) bool) (now, ever int) {
			for c := range g.conns {
				if of(c) && c.schedule.closingFor != "" {
					ever++
				}
				if of(c) && time.Now().UnixNano() >= c.schedule.closeAt.Load() {
					now++
				}
			}
			return now, ever
		}
		llama := func(c *conn) bool { return c.isFor("llama") }
		all := func(*conn) bool { return true }
		others := func(c *conn) bool { return !llama(c) }
		g.Leave("llama", 0, time.Minute)
		if now, ever := asked(all); now != 0 || ever != 0 {
			t.Fatalf("%d due, %d scheduled with a share of zero", now, ever)
		}
		for range 30 { // the same row arrives every second
			g.Leave("llama", 300, time.Minute)
			<-time.After(time.Second)
		}
		// Six standard deviations of a share of 0.3, and of a half of that.
		if now, ever := asked(llama); ever < 477 || ever > 723 || now < ever/2-75 || now > ever/2+75 {
			t.Errorf("%d of %d scheduled, %d due at half time; want about 600 and 300", ever, n, now)
		}
		<-time.After(30 * time.Second)
		if now, ever := asked(llama); now != ever {
			t.Errorf("%d of %d were due in time", now, ever)
		}
		if now, ever := asked(others); now != 0 || ever != 0 {
			t.Errorf("%d due, %d scheduled among unrelated connections", now, ever)
		}
		connect("llama") // the next row selects some of these
		g.Leave("llama", 300, time.Minute)
		g.LeaveAll(time.Minute)
		g.Leave("llama", 0, time.Minute) // LeaveAll cannot be undone
		<-time.After(time.Minute)
		if now, _ := asked(all); now != 5*n {
			t.Errorf("%d of %d scheduled, want all", now, 5*n)
		}
		if got := testutil.ToFloat64(g.metrics.asked); got < 5*n+2*477 || got > 5*n+2*723 {
			t.Errorf("%v counted", got)
		}
	})
}

// TestLeaveFollowsTheNewestShare checks that scheduled closes follow a changing share, and that
// those already due stay due.
func TestLeaveFollowsTheNewestShare(t *testing.T) {
	type step struct {
		at      int // seconds
		model   core.ModelName
		share   core.Permille
		connect int // connections opened before the step
		asked   int
		due     int
	}
	for name, tt := range map[string]struct {
		age   time.Duration
		steps []step
	}{
		"a share that falls": {0, []step{
			{0, "llama", 400, 1000, 400, 0}, {15, "llama", 100, 0, 250, 200}, {40, "llama", 100, 0, 250, 250},
		}},
		"a share that drops to zero": {0, []step{
			{0, "llama", 1000, 1000, 1000, 0}, {15, "llama", 0, 0, 500, 500}, {50, "llama", 0, 0, 500, 500},
		}},
		"a share that comes again": {0, []step{
			{0, "llama", 400, 1000, 400, 0}, {0, "llama", 0, 0, 0, 0}, {1, "llama", 400, 0, 400, 0}, {31, "llama", 400, 0, 400, 400},
		}},
		"a share that rises": {0, []step{
			{0, "llama", 100, 1000, 100, 0}, {30, "llama", 300, 0, 300, 100}, {60, "llama", 300, 0, 300, 300},
		}},
		"connections opened later": {0, []step{
			{0, "llama", 100, 1000, 100, 0}, {30, "llama", 100, 1000, 200, 100}, {60, "llama", 100, 0, 200, 200},
		}},
		"another model's share": {0, []step{
			{0, "llama", 200, 1000, 200, 0}, {1, "mistral", 1000, 0, 200, 7}, {2, "mistral", 0, 0, 200, 13}, {30, "llama", 200, 0, 200, 200},
		}},
		"the maximum age still applies": {5 * time.Minute, []step{
			{0, "llama", 1000, 1000, 1000, 0}, {0, "llama", 0, 0, 0, 0}, {239, "llama", 0, 0, 0, 0}, {361, "llama", 0, 0, 0, 1000},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := New(Options{Limits: Limits{Age: tt.age}})
				began := time.Now()
				for i, s := range tt.steps {
					<-time.After(time.Until(began.Add(time.Duration(s.at) * time.Second)))
					for range s.connect {
						c := g.track(from("192.0.2.1"))
						c.schedule.rank = core.Permille(len(g.conns)-1) % core.Whole // one of each
						ForModel(withConn(t.Context(), c), "llama")
					}
					g.Leave(s.model, s.share, 30*time.Second)
					asked, due := 0, 0
					for c := range g.conns {
						if c.schedule.closingFor != "" {
							asked++
						}
						if c.isDue() {
							due++
						}
					}
					// Due times are random, so allow six standard deviations.
					if far := max(asked-s.asked, s.asked-asked, due-s.due, s.due-due); far > 95 || s.at%30 == 0 && far > 0 {
						t.Errorf("step %d: %d scheduled, %d due; want %d and %d", i, asked, due, s.asked, s.due)
					}
				}
			})
		})
	}
}

// TestModelNameDoesNotRetainHeaders checks that a stored model name does not retain the request's headers.
func TestModelNameDoesNotRetainHeaders(t *testing.T) {
	g := New(Options{})
	c := g.track(from("192.0.2.1"))
	on := withConn(t.Context(), c)
	ForModel(on, "llama")
	ForModel(on, core.ModelName(strings.Repeat("x", maxModel+1)))
	if !c.isFor("llama") {
		t.Error("a name that is too long was kept")
	}
	head := strings.Repeat("x", maxModel) + strings.Repeat("y", 32<<10)
	ForModel(on, core.ModelName(head[:maxModel]))
	if kept := string(c.use.Load().model); kept != head[:maxModel] || unsafe.StringData(kept) == unsafe.StringData(head) {
		t.Error("the request headers were retained")
	}
	ForPeer(on)
	if c.isFor(core.ModelName(head[:maxModel])) {
		t.Error("a peer's connection is still its client's")
	}
	ForModel(t.Context(), "llama") // no connection is known
	ForPeer(t.Context())
}

func TestMaxAgeJitter(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := New(Options{Limits: Limits{Age: 5 * time.Minute}})
		low, high := time.Hour, time.Duration(0)
		for range 1000 {
			age := time.Until(time.Unix(0, g.track(from("192.0.2.1")).schedule.closeAt.Load()))
			low, high = min(low, age), max(high, age)
		}
		if low < 4*time.Minute || low > 250*time.Second || high > 6*time.Minute || high < 350*time.Second {
			t.Errorf("ages from %v to %v, want from 4 to 6 minutes", low, high)
		}
	})
}

func TestMemoryPressureStages(t *testing.T) {
	for _, tt := range []struct {
		alive, limit int64
		want         stage
	}{
		{1 << 40, 0, enough}, {0, 1000, enough}, {949, 1000, enough}, {950, 1000, scarce}, {979, 1000, scarce}, {980, 1000, full}, {1 << 62, 1000, full},
	} {
		if got := stageAt(tt.alive, tt.limit); got != tt.want {
			t.Errorf("%d of %d alive: %v, want %v", tt.alive, tt.limit, got, tt.want)
		}
	}
}

func TestShortOfMemory(t *testing.T) {
	said, now := &strings.Builder{}, int64(0)
	g := New(Options{Limits: Limits{Memory: 1000}, Logger: slog.New(slog.NewTextHandler(said, nil)), alive: func() int64 { return now }})
	idle, silent, busy := from("192.0.2.1"), from("192.0.2.2"), from("192.0.2.3")
	g.onConnState(g.track(idle), http.StateActive)
	for c := range g.conns {
		g.onConnState(c, http.StateIdle)
	}
	g.track(silent)
	at := g.track(busy)
	g.onConnState(at, http.StateActive)
	on := withConn(t.Context(), at)
	g.check()
	if idle.closed || silent.closed || Full(on) {
		t.Error("connections were closed with enough memory")
	}
	now = 960
	g.check()
	if !idle.closed || !silent.closed || busy.closed || Full(on) || g.track(from("192.0.2.4")) == nil {
		t.Errorf("at 96 %%: idle closed %v, silent %v, busy %v; full %v", idle.closed, silent.closed, busy.closed, Full(on))
	}
	now = 990
	g.check()
	if !Full(on) || busy.closed || g.track(from("192.0.2.5")) != nil {
		t.Error("still accepting at the memory limit")
	}
	now = 10
	g.check()
	if Full(on) || g.track(from("192.0.2.6")) == nil || Full(t.Context()) {
		t.Error("still rejecting after memory recovered")
	}
	for _, want := range []string{"to=scarce", "to=full", "from=full to=enough"} {
		if !strings.Contains(said.String(), want) {
			t.Errorf("the log lacks %q: %s", want, said)
		}
	}
}

func TestLiveMemoryMeasurement(t *testing.T) {
	before := liveBytes()
	if before < 100<<10 || before > 4<<30 {
		t.Fatalf("%d bytes alive", before)
	}
}

func TestCancellationRateLimit(t *testing.T) {
	debt, n := 0.0, 0
	for debt <= cancelBurst {
		debt, n = leakAndAdd(debt, time.Millisecond), n+1
	}
	if n < 1000 || n > 1120 {
		t.Errorf("cut after %d at a thousand a second, want a little over 1,000", n)
	}
	debt = 0
	for range 10_000 {
		if debt = leakAndAdd(debt, time.Second/cancelRate); debt > 2 {
			t.Fatalf("debt of %v at the allowed rate", debt)
		}
	}
}

// port is a real server with a guard.
type port struct {
	t     *testing.T
	guard *Guard
	url   string
	trust *tls.Config
}

func serve(t *testing.T, secure bool, l Limits, h http.HandlerFunc) *port {
	t.Helper()
	p := &port{t: t, guard: New(Options{Limits: l})}
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	server := &http.Server{Handler: h, Protocols: protocols, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug), ReadHeaderTimeout: patience}
	p.guard.Attach(server)
	p.url = "http://" + listener.Addr().String()
	watched := p.guard.Listen(listener)
	run := func() error { return server.Serve(watched) }
	if secure {
		made := httptest.NewTLSServer(http.NotFoundHandler()) // for its certificate
		defer made.Close()
		pair, roots := made.TLS.Certificates[0], x509.NewCertPool()
		roots.AddCert(made.Certificate())
		p.url, p.trust = "https://"+listener.Addr().String(), &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
		server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2", "http/1.1"}, MinVersion: tls.VersionTLS12}
		run = func() error { return server.ServeTLS(watched, "", "") }
	}
	ended := make(chan error, 1)
	go func() { ended <- run() }()
	t.Cleanup(func() {
		_ = server.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
		rhumbtest.Eventually(t, patience, func() bool { return p.guard.Connections() == 0 }, "all connections are counted out")
	})
	return p
}

// client returns a client, and a function that counts the connections that have carried its requests.
// Counting dials would not do: net/http sometimes opens a spare HTTP/2 connection and closes it unused.
func (p *port) client(choose func(*http.Protocols)) (client *http.Client, used func() int) {
	p.t.Helper()
	way := &http.Transport{Protocols: new(http.Protocols), TLSClientConfig: p.trust.Clone()}
	choose(way.Protocols)
	p.t.Cleanup(way.CloseIdleConnections)
	counter := &connCounter{next: way, used: map[net.Conn]bool{}}
	return &http.Client{Transport: counter}, counter.count
}

// connCounter is a transport that records the connections of its requests.
type connCounter struct {
	next *http.Transport
	mu   sync.Mutex
	used map[net.Conn]bool
}

func (c *connCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	return c.next.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.used[got.Conn] = true
	}})))
}

func (c *connCounter) CloseIdleConnections() { c.next.CloseIdleConnections() }

func (c *connCounter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.used)
}

// eachProtocol runs a test over HTTP/1.1 and HTTP/2, with TLS and without.
func eachProtocol(t *testing.T, test func(t *testing.T, secure bool, choose func(*http.Protocols))) {
	t.Helper()
	for _, c := range []struct {
		name   string
		secure bool
		choose func(*http.Protocols)
	}{
		{"1.1", false, func(p *http.Protocols) { p.SetHTTP1(true) }},
		{"h2c", false, func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) }},
		{"1.1 over TLS", true, func(p *http.Protocols) { p.SetHTTP1(true) }},
		{"h2", true, func(p *http.Protocols) { p.SetHTTP2(true) }},
	} {
		t.Run(c.name, func(t *testing.T) { test(t, c.secure, c.choose) })
	}
}

// TestScheduledCloseIsGraceful checks that a scheduled close takes effect with the next response, and loses
// no request or stream.
func TestScheduledCloseIsGraceful(t *testing.T) {
	eachProtocol(t, func(t *testing.T, secure bool, choose func(*http.Protocols)) {
		more := make(chan struct{})
		p := serve(t, secure, Limits{}, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Peer") != "" {
				ForPeer(r.Context())
			} else {
				ForModel(r.Context(), "llama")
			}
			_, _ = io.WriteString(w, "one ")
			if r.URL.Path == "/stream" {
				_ = http.NewResponseController(w).Flush()
				<-more
			}
			_, _ = io.WriteString(w, "two")
		})
		client, used := p.client(choose)
		get := func(path string, fields ...string) *http.Response {
			t.Helper()
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url+path, http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range fields {
				r.Header.Set(f, "x")
			}
			res, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			return res
		}
		read := func(res *http.Response) {
			t.Helper()
			text, err := io.ReadAll(res.Body)
			_ = res.Body.Close()
			if err != nil || string(text) != "one two" {
				t.Errorf("got %q, %v", text, err)
			}
		}
		stream := get("/stream")
		old := stream.ProtoMajor == 1
		for range 3 {
			read(get("/"))
		}
		want := 1 // of HTTP/2; HTTP/1.1 has one that streams and one for the rest
		if old {
			want = 2
		}
		if used() != want {
			t.Fatalf("%d connections, want %d", used(), want)
		}
		p.guard.Leave("mistral", core.Whole, 0)
		p.guard.Leave("llama", core.Whole, 0)
		read(get("/", "Peer"))        // peer gateways are exempt
		read(get("/", "Rhumb-Spill")) // closes the connection: the header alone does not make a peer
		if used() != want {
			t.Errorf("%d connections, want still %d", used(), want)
		}
		rhumbtest.Eventually(t, patience, func() bool {
			read(get("/"))
			return used() == want+1
		}, "the client opens another connection")
		for range 3 {
			read(get("/"))
		}
		if used() != want+1 {
			t.Errorf("%d connections, want %d: newer ones must stay open", used(), want+1)
		}
		close(more)
		read(stream)
		rhumbtest.Eventually(t, patience, func() bool { return p.guard.Connections() == 1 || old && p.guard.Connections() == 2 }, "the old connection is closed after its stream")
	})
}

// TestOldConnections checks the graceful close at the maximum age.
func TestOldConnections(t *testing.T) {
	eachProtocol(t, func(t *testing.T, secure bool, choose func(*http.Protocols)) {
		p := serve(t, secure, Limits{Age: time.Nanosecond}, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "fine") })
		client, used := p.client(choose)
		for range 4 {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url, http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			res, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			if text, err := io.ReadAll(res.Body); err != nil || string(text) != "fine" {
				t.Errorf("got %q, %v", text, err)
			}
			_ = res.Body.Close()
			rhumbtest.Eventually(t, patience, func() bool { return p.guard.Connections() == 0 }, "the connection is closed")
		}
		if used() != 4 {
			t.Errorf("%d connections for four requests, want as many", used())
		}
	})
}

// TestResetsAreCut checks that many canceled requests close a connection, but many completed
// ones do not.
func TestResetsAreCut(t *testing.T) {
	for name, c := range map[string]struct {
		exempt, peer, completed bool
		age                     time.Duration
		cut                     bool
	}{
		"reset at once":      {cut: true},
		"completed":          {completed: true},
		"abandoned later":    {age: cancelEarly},
		"through a proxy":    {exempt: true},
		"from a peer region": {peer: true},
	} {
		var l Limits
		if c.exempt {
			l.Exempt = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
		}
		start, raw := time.Unix(1_700_000_000, 0), from("192.0.2.1")
		now := start
		g := New(Options{Limits: l, Now: func() time.Time { return now }})
		ctx, cancel := context.WithCancel(withConn(t.Context(), g.track(raw)))
		if !c.completed {
			cancel()
		}
		h := g.handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if now = start.Add(c.age); c.peer {
				ForPeer(r.Context())
			}
		}))
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		r.ProtoMajor = 2
		for range int(2 * cancelBurst) {
			now = start // they all run at the same time
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
		cancel()
		if counted := testutil.ToFloat64(g.metrics.closed.WithLabelValues("resets")); raw.closed != c.cut || (counted == 1) != c.cut {
			t.Errorf("%s: closed %v, counted %v", name, raw.closed, counted)
		}
	}
}

// TestExcessConnectionIsReset checks that a connection over the limit is reset immediately, and that
// accepting resumes later.
func TestExcessConnectionIsReset(t *testing.T) {
	hold := make(chan struct{})
	p := serve(t, false, Limits{Connections: 2}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		<-hold
	})
	client, _ := p.client(func(p *http.Protocols) { p.SetHTTP1(true) })
	get := func() (*http.Response, error) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		return client.Do(r)
	}
	var busy []*http.Response
	for range 2 {
		res, err := get()
		if err != nil {
			t.Fatal(err)
		}
		busy = append(busy, res)
	}
	for range 5 {
		if res, err := get(); err == nil {
			_ = res.Body.Close()
			t.Fatal("a third connection was accepted")
		}
	}
	if got := testutil.ToFloat64(p.guard.metrics.refused.WithLabelValues("connections")); got < 5 {
		t.Errorf("%v refusals counted, want 5", got)
	}
	close(hold)
	for _, res := range busy {
		_, _ = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
	}
	res, err := get()
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
}
