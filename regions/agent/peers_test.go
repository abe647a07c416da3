package agent

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// siblingOptions gives the options of another agent of a region, over the same pods and
// behind the same endpoint.
func (m *members) siblingOptions(o Options, name string) Options {
	m.t.Helper()
	l, err := new(net.ListenConfig).Listen(m.t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = l.Close() })
	source, err := discovery.NewStatic(podsOf(m.t, &o))
	if err != nil {
		m.t.Fatal(err)
	}
	o.Sources, o.Registry = []discovery.Source{source}, prometheus.NewRegistry()
	o.Listen = []string{l.Addr().String()}
	o.ListenStream = func(context.Context, string, string) (net.Listener, error) { return l, nil }
	o.Gossip.Name = string(o.Region) + "/" + name
	o.Gossip.Registry, o.Gossip.OnRecord = nil, nil
	return o
}

// twoAgents are two agents of one region over the same pods.
func twoAgents(t *testing.T, m *members) (one, two *site) {
	t.Helper()
	o, pods := m.options("eu-west", "llama")
	o.Limits.Dial = testTimeout // avoid connect timeouts on a busy machine
	other := m.siblingOptions(o, "agent-2")
	one, two = m.start(o, pods), m.start(other, pods)
	for _, s := range []*site{one, two} {
		rhumbtest.Eventually(t, testTimeout, func() bool {
			return s.gossip.Heeds(gossip.Audience{Role: gossip.RoleAgent, Region: "eu-west"})
		}, "the agents know each other")
	}
	return one, two
}

// full reports whether the agent sees no free slot, counting its peers' load.
func (s *site) full() bool {
	l, refusal := s.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: "llama"}})
	if l != nil {
		l.Done(time.Now(), core.Outcome{End: core.EndNotStarted})
	}
	return refusal == pool.Full
}

// TestAgentsSeeEachOthersLoad checks that one agent's slots are unavailable to
// another until they are released or the agent dies.
func TestAgentsSeeEachOthersLoad(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	one, two := twoAgents(t, m)
	for _, p := range one.pods {
		p.Slow(1000) // keep the requests running
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	ask := func(s *site, id string) {
		clients.Go(func() {
			if x, err := s.open("llama", id, 2); err == nil {
				_, _ = x.readRemaining()
			}
		})
	}
	for i := range m.count * m.slots {
		ask(one, fmt.Sprint("one-", i))
	}
	rhumbtest.Eventually(t, testTimeout, two.full, "the other agent knows that all slots are taken")
	for i := range 5 {
		ask(two, fmt.Sprint("two-", i))
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return two.local.Queue.Waiting()["llama"] == 5 }, "its requests wait")
	one.Kill() // also ends its requests
	for _, p := range one.pods {
		p.Slow(1)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return two.local.Queue.Waiting()["llama"] == 0 && !two.full() }, "its requests have the slots of the dead agent")
}

// TestOtherRegionLoadIsIgnored: another region's agent can't take slots here.
func TestOtherRegionLoadIsIgnored(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	eu, us := m.start(m.options("eu-west", "llama")), m.start(m.options("us-east", "llama"))
	rhumbtest.Eventually(t, testTimeout, func() bool {
		return us.gossip.Heeds(gossip.Audience{Role: gossip.RoleAgent, Region: "eu-west"})
	}, "the agents know each other")
	var loads []core.PodLoad
	for _, p := range eu.pool.Pods() {
		loads = append(loads, core.PodLoad{Pod: p.ID, Model: p.Model, InFlight: 1000})
	}
	for _, region := range []core.RegionID{"eu-west", "us-east"} {
		payload, err := wire.EncodePods(region, loads, wire.Hints{})
		if err != nil {
			t.Fatal(err)
		}
		if err := us.gossip.Publish(gossip.Record{Kind: wire.Kind_PODS, Payload: payload, Audience: gossip.Audience{Role: gossip.RoleAgent, Region: "eu-west"}}); err != nil {
			t.Fatal(err)
		}
	}
	// Requests sent after those reports still get slots.
	m.sends(eu, spillRowFrom("eu-west", "llama", us.target(8)))
	for i := range 5 {
		x, err := eu.open("llama", fmt.Sprint(i), 2)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := x.readRemaining(); err != nil || n != 2 || x.res.Header.Get("Rhumb-Region") != "eu-west" {
			t.Errorf("%d events from %s, %v", n, x.res.Header.Get("Rhumb-Region"), err)
		}
	}
}

// combinedLoads returns the agents' combined request count on each pod, sorted.
func combinedLoads(sites ...*site) []int {
	sum := map[core.PodID]int{}
	for _, s := range sites {
		for _, p := range s.pool.Pods() {
			sum[p.ID] += p.InFlight
		}
	}
	var out []int
	for _, n := range sum {
		out = append(out, n)
	}
	slices.Sort(out)
	return out
}

// heldConn passes on the first event that a pod sends, and holds back all later
// ones until release is closed. Other responses pass unchanged.
type heldConn struct {
	net.Conn
	release <-chan struct{}
	pending []byte
	events  int
}

func (c *heldConn) Read(b []byte) (int, error) {
	if len(c.pending) == 0 {
		n, err := c.Conn.Read(b)
		if n == 0 {
			return 0, err
		}
		c.pending = bytes.Clone(b[:n])
	}
	line := c.pending
	if i := bytes.IndexByte(line, '\n'); i >= 0 {
		line = line[:i+1]
	}
	if bytes.HasPrefix(line, []byte("data: ")) {
		if c.events++; c.events > 1 {
			<-c.release
		}
	}
	n := copy(b, line)
	c.pending = c.pending[n:]
	return n, nil
}

// TestTwoAgentsOverTheSamePods starts 500 streams within 100 ms at two agents
// that share ten pods of 32 slots. The pods must fill evenly, and all streams
// must complete.
//
// The overshoot depends on scheduling here, so TestBurst bounds it in virtual
// time.
func TestTwoAgentsOverTheSamePods(t *testing.T) {
	const slots, each, tokens = 32, 250, 4
	m := newMembers(t)
	m.count, m.slots = 10, slots
	// No stream ends before all pods are full, so the poll below cannot miss it.
	held, release := context.WithCancel(t.Context())
	m.dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &heldConn{Conn: c, release: held.Done()}, nil
	}
	one, two := twoAgents(t, m)
	var clients sync.WaitGroup
	for i := range each {
		for _, s := range []*site{one, two} {
			clients.Go(func() {
				<-time.After(time.Duration(i) * 100 * time.Millisecond / each)
				x, err := s.open("llama", fmt.Sprint(s.opts.Gossip.Name, i), tokens)
				if err != nil {
					t.Error(err)
					return
				}
				if events, err := x.readRemaining(); err != nil || events != tokens {
					t.Errorf("a stream of %d events: %v", events, err)
				}
			})
		}
	}
	defer clients.Wait()
	defer release()
	var fullest []int
	rhumbtest.Eventually(t, testTimeout, func() bool {
		fullest = combinedLoads(one, two)
		return fullest[0] >= slots
	}, "all pods are full")
	t.Log("requests per pod:", fullest)
	sum := 0
	for _, n := range fullest {
		sum += n
	}
	if 2*10*fullest[9] > 3*sum {
		t.Errorf("%d on the fullest of ten pods, %d on all", fullest[9], sum)
	}
}

// TestAgentsAddUp: two agents have their own requests in flight on the same pods. The
// director sees all of the requests, and each slot once. When one agent is killed,
// the other gives its slots away.
func TestAgentsAddUp(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	one, two := twoAgents(t, m)
	const forever = 100_000 // tokens
	all := len(one.pods) * podSlots
	open := func(s *site, n int) {
		t.Helper()
		for i := range n {
			x, err := s.open("llama", fmt.Sprint(s.opts.Gossip.Name, i), forever)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = x.res.Body.Close() })
		}
	}
	open(one, 5)
	open(two, 4)
	sees := func(inFlight, queued int) {
		t.Helper()
		m.waitForRegion("eu-west", fmt.Sprint(inFlight, " in flight, ", queued, " waiting"), func(r *core.Region) bool {
			x := r.Model("llama")
			return x != nil && int(x.InFlight) == inFlight && int(x.Queued) == queued && x.Slots == core.Slots(all) && int(x.Pods.Ready) == len(one.pods)
		})
	}
	sees(9, 0)
	open(one, all-9)
	sees(all, 0)
	// The other agent gets its own report, possibly later than the director.
	rhumbtest.Eventually(t, testTimeout, two.full, "the other agent knows that all slots are taken")
	waits := make(chan error, 1)
	go func() {
		x, err := two.open("llama", "waits", 3)
		if err == nil {
			_, err = x.readRemaining()
		}
		waits <- err
	}()
	sees(all, 1)
	one.Kill()
	if err := <-waits; err != nil {
		t.Error(err)
	}
	sees(4, 0)
}

func TestFloodAtOneAgentLeavesAPlaceForAnother(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	one, two := twoAgents(t, m)
	for _, p := range one.pods {
		p.Slow(100_000) // keep the requests running
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	ask := func(s *site, key string) {
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v2/models/llama/generate", strings.NewReader(`{"text_input":"a"}`))
		clients.Go(func() {
			s.proxy.Forward(httptest.NewRecorder(), r, &core.Query{Request: core.Request{Model: "llama", Key: key}})
		})
	}
	for range 2 * m.count * m.slots {
		ask(one, "job")
	}
	rhumbtest.Eventually(t, testTimeout, two.full, "the other agent knows that all slots are taken")
	ask(two, "app")
	rhumbtest.Eventually(t, testTimeout, func() bool { return len(two.pool.Loads()) == 1 }, "the other key is next on a pod")
}
