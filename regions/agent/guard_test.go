package agent

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// TestConnectionsAreBounded checks that connection limits apply, reload and
// exempt trusted proxies.
func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.Connections = guard.Limits{PerClient: 1}
	s := m.start(o, pods)
	s.slow(true)
	x, err := s.open("llama", "long", 100)
	if err != nil || !x.next() {
		t.Fatalf("no stream: %v", err)
	}
	health := func() error {
		_, _, err := s.do(http.MethodGet, s.url("/v2/health/live"), "")
		return err
	}
	if err := health(); err == nil {
		t.Error("a client has two connections, of one allowed")
	}
	o.Connections.PerClient = 5
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	if err := health(); err != nil {
		t.Errorf("after a reload with room for more: %v", err)
	}
	s.slow(false)
	if _, err := x.readRemaining(); err != nil {
		t.Errorf("the stream ended with %v", err)
	}
}

// TestShutdownClosesConnectionsGradually checks that connections are closed
// gradually during Linger.
func TestShutdownClosesConnectionsGradually(t *testing.T) {
	inVirtualTime(t, testShutdownClosesConnectionsGradually)
}

func testShutdownClosesConnectionsGradually(m *members) {
	t := m.t
	o, pods := m.options("eu-west", "llama")
	o.Linger = 3 * time.Second
	s := m.start(o, pods)
	var clients []*http.Client // so many that some are asked early enough
	for range 8 {
		way := &http.Transport{DialContext: m.memory.dial}
		t.Cleanup(way.CloseIdleConnections)
		clients = append(clients, &http.Client{Transport: way})
	}
	asked := func() (n int) {
		for _, s.client = range clients {
			if res, _, err := s.do(http.MethodGet, s.url("/v2/health/live"), ""); err == nil && res.Close {
				n++
			}
		}
		return n
	}
	if n := asked(); n != 0 {
		t.Fatalf("%d connections were closed before shutdown", n)
	}
	s.stop()
	rhumbtest.Eventually(t, testTimeout, func() bool { return asked() > 0 }, "a connection is closed")
	c, err := m.memory.dial(t.Context(), "tcp", s.Addrs()[0].String())
	if err != nil {
		t.Fatalf("new connections are refused already: %v", err)
	}
	_ = c.Close()
}

// TestShutdownAsksEveryClientInTime checks that a busy client is told to disconnect before Linger ends, even if its
// responses take ten seconds or it has reconnected. Otherwise its next request would race with the server's close.
func TestShutdownAsksEveryClientInTime(t *testing.T) {
	inVirtualTime(t, testShutdownAsksEveryClientInTime)
}

func testShutdownAsksEveryClientInTime(m *members) {
	const responseTime = 10 * time.Second
	t := m.t
	o, pods := m.options("eu-west", "llama")
	o.Linger = DefaultOptions().Linger
	s := m.start(o, pods)
	clients := make([]*http.Client, 50)
	for i := range clients {
		way := &http.Transport{DialContext: m.memory.dial}
		t.Cleanup(way.CloseIdleConnections)
		clients[i] = &http.Client{Transport: way}
	}
	countAsked := func() (asked int) {
		for _, s.client = range clients {
			res, _, err := s.do(http.MethodGet, s.url("/v2/health/live"), "")
			if err != nil {
				t.Fatal(err)
			}
			if res.Close {
				asked++
			}
		}
		return asked
	}
	countAsked()
	s.stop()
	<-time.After(time.Second)
	if asked := countAsked(); asked == len(clients) {
		t.Errorf("all %d clients were asked to disconnect within a second, want them spread out", asked)
	}
	<-time.After(o.Linger - responseTime - time.Second)
	for _, connections := range []string{"old", "new"} {
		if asked := countAsked(); asked != len(clients) {
			t.Errorf("%d of %d %s connections were asked to close, want all", asked, len(clients), connections)
		}
	}
}

// offsetClock is the system clock plus an adjustable offset.
type offsetClock struct{ atomic.Int64 } // ns

func (c *offsetClock) now() time.Time { return time.Now().Add(time.Duration(c.Load())) }

// clientGroup are clients with a connection each, or two over HTTP/1.1 while a stream has
// the first.
type clientGroup struct {
	s    *site
	all  []*http.Client
	dial atomic.Int64 // how often they connected
}

// newClientGroup makes clients of both protocols.
func (s *site) newClientGroup(n int) *clientGroup {
	v := &clientGroup{s: s}
	for i := range n {
		way := &http.Transport{Protocols: new(http.Protocols), DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			v.dial.Add(1)
			return s.memory.dial(ctx, network, addr)
		}}
		way.Protocols.SetHTTP1(i%2 == 0)
		way.Protocols.SetUnencryptedHTTP2(i%2 == 1)
		s.t.Cleanup(way.CloseIdleConnections)
		v.all = append(v.all, &http.Client{Transport: way})
	}
	return v
}

// sendRequests sends two requests from each client and returns the number of reconnects.
func (v *clientGroup) sendRequests(model string) int64 {
	v.s.t.Helper()
	before := v.dial.Load()
	for range 2 { // the first answer may be a connection's last
		for _, c := range v.all {
			req, err := http.NewRequestWithContext(v.s.t.Context(), http.MethodGet, v.s.url("/v2/models/"+model+"/ready"), http.NoBody)
			if err != nil {
				v.s.t.Fatal(err)
			}
			res, err := c.Do(req)
			if err != nil {
				v.s.t.Fatalf("a reconnecting client lost a request: %v", err)
			}
			if _ = res.Body.Close(); res.StatusCode != http.StatusOK {
				v.s.t.Errorf("%s is %s", model, res.Status)
			}
		}
	}
	return v.dial.Load() - before
}

// streams has each client begin a stream of many tokens.
func (v *clientGroup) streams(model string, tokens int) (all []*stream) {
	v.s.t.Helper()
	own := v.s.client
	defer func() { v.s.client = own }()
	for _, c := range v.all {
		v.s.client = c
		x, err := v.s.open(model, "long", tokens)
		if err != nil || !x.next() {
			v.s.t.Fatalf("no stream: %v", err)
		}
		all = append(all, x)
	}
	return all
}

// TestSpillPlanTriggersReconnects checks that a spillover plan makes only that
// model's clients reconnect, and not other regions' gateways. Streams continue,
// and a repeated plan closes no more connections.
func TestSpillPlanTriggersReconnects(t *testing.T) {
	inVirtualTime(t, testSpillPlanTriggersReconnects)
}

func testSpillPlanTriggersReconnects(m *members) {
	t := m.t
	clock, accepted := new(offsetClock), new(atomic.Int64)
	us, eu := core.RegionID("us-east"), core.RegionID("eu-west")
	o, pods := m.options(eu, "llama", "mistral")
	o.Now = clock.now
	listen := o.ListenStream
	o.ListenStream = func(ctx context.Context, network, address string) (net.Listener, error) {
		l, err := listen(ctx, network, address)
		return countedListener{l, accepted}, err
	}
	here := m.start(o, pods)
	o, pods = m.options(us, "phi")
	o.Now = clock.now
	peer := m.start(o, pods)
	there := spillRowFrom(us, "llama", here.target(8))
	there.Table = 1
	m.sends(peer, there)
	spill := func() {
		t.Helper()
		res, text, err := peer.do(http.MethodPost, peer.url("/v2/models/llama/generate"), unaryPrompt("q", 3))
		if err != nil || res.StatusCode != http.StatusOK || res.Header.Get(proxy.RegionHeader) != string(eu) {
			t.Fatalf("%v %v %s", err, res, text)
		}
	}
	llama, mistral := here.newClientGroup(8), here.newClientGroup(8)
	llama.sendRequests("llama")
	mistral.sendRequests("mistral")
	spill()
	here.slow(true)
	running := llama.streams("llama", 100)
	llama.sendRequests("llama") // over HTTP/1.1 by another connection
	connected := accepted.Load()

	row := spillRowFrom(eu, "llama")
	sendPlan := func() {
		m.sends(here, row)
		synctest.Wait() // the agent stores a plan before it applies it to its connections
	}
	row.Leave = core.Whole
	for row.Table = 1; row.Table <= 3; row.Table++ {
		sendPlan()
	}
	if n := llama.sendRequests("llama"); n == 8 { // closes are staggered, so only some are immediate
		t.Error("all connections were closed at once")
	}
	clock.Add(int64(guard.LeaveOver))
	llama.sendRequests("llama")
	if n := mistral.sendRequests("mistral"); n != 0 {
		t.Errorf("%d clients of another model were disconnected", n)
	}
	// HTTP/1.1 clients with a running stream used a second connection, and only
	// that one got a new response.
	if n := llama.dial.Load(); n != 8+4+8 {
		t.Errorf("8 clients have connected %d times, want each once more", n)
	}
	before := accepted.Load()
	for range 3 {
		spill()
	}
	if n := accepted.Load(); n != before || before != connected+8 {
		t.Errorf("%d connections, then %d, then %d: the other region's gateway was disconnected", connected, before, n)
	}
	row.Leave, row.Table = 0, 9
	sendPlan()
	clock.Add(int64(guard.LeaveOver))
	if n := llama.sendRequests("llama"); n != 0 {
		t.Errorf("%d more clients were disconnected later", n)
	}
	row.Rehome, row.Table = core.AgeRange{Min: time.Second, Max: time.Hour}, 10
	sendPlan()
	clock.Add(int64(guard.LeaveOver))
	dialed := llama.dial.Load()
	llama.sendRequests("llama")
	if llama.sendRequests("llama"); llama.dial.Load() != dialed+8 {
		t.Errorf("%d of 8 clients reconnected after being rehomed", llama.dial.Load()-dialed)
	}
	clock.Add(int64(7 * time.Minute))
	there.Table = 2 // the first is old by now
	m.sends(peer, there)
	before = accepted.Load()
	for range 3 {
		spill()
	}
	if n := accepted.Load(); n != before {
		t.Error("the other region's connection was closed for its age")
	}
	here.slow(false)
	for _, x := range running {
		if events, err := x.readRemaining(); err != nil || events != 99 {
			t.Errorf("a stream that ran had %d more events, %v", events, err)
		}
	}
}

// countedListener counts what it accepts.
type countedListener struct {
	net.Listener
	n *atomic.Int64
}

func (l countedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.n.Add(1)
	}
	return c, err
}

// TestConnectionsAreRecycled checks that connections are recycled after four to six
// minutes without losing a request or stream.
func TestConnectionsAreRecycled(t *testing.T) { inVirtualTime(t, testConnectionsAreRecycled) }

func testConnectionsAreRecycled(m *members) {
	t := m.t
	clock := new(offsetClock)
	o, pods := m.options("eu-west", "llama")
	o.Now = clock.now
	s := m.start(o, pods)
	clients := s.newClientGroup(8)
	clients.sendRequests("llama")
	s.slow(true)
	running := clients.streams("llama", 100)
	clients.sendRequests("llama")
	have := clients.dial.Load()
	clock.Add(int64(4*time.Minute - time.Minute/2)) // the test itself takes a while
	if n := clients.sendRequests("llama"); n != 0 {
		t.Errorf("%d connections were old before four minutes", n)
	}
	clock.Add(int64(3 * time.Minute))
	if clients.sendRequests("llama"); clients.dial.Load() != have+8 {
		t.Errorf("%d of 8 connections were old after six minutes", clients.dial.Load()-have)
	}
	clock.Add(int64(4 * time.Minute)) // ten in all
	s.slow(false)
	for _, x := range running {
		if events, err := x.readRemaining(); err != nil || events != 99 {
			t.Errorf("a stream of ten minutes had %d more events, %v", events, err)
		}
	}
}
