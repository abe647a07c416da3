package proxy_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

var updateDecisions = flag.Bool("update-decisions", false, "rewrite testdata/decisions.txt")

// fault is how a destination fails a request.
type fault struct {
	name  string
	serve http.HandlerFunc // nil refuses the connection
	dies  bool             // a health check then finds the destination down
	// gateway means that only another region fails in this way.
	gateway bool
}

func failWith(status int, body string, header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for pair := range slices.Chunk(header, 2) {
			w.Header().Set(pair[0], pair[1])
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func gatewayError(status int, reason string, header ...string) http.HandlerFunc {
	return failWith(status, "{}", append(header, proxy.RegionHeader, "there", proxy.ReasonHeader, reason)...)
}

func faults() []fault {
	const event = `data: {"error":{"message":"EngineCore encountered an issue"}}` + "\n\n"
	afterHeaders := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	return []fault{
		{name: "refuses to connect", dies: true},
		{name: "drops it", serve: dropConnection},
		{name: "dies", serve: dropConnection, dies: true},
		{name: "dies after headers", serve: afterHeaders, dies: true},
		{name: "error event", serve: failWith(200, event, "Content-Type", "text/event-stream")},
		{name: "400", serve: failWith(400, "{}")},
		{name: "429", serve: failWith(429, "{}")},
		{name: "500", serve: failWith(500, "{}")},
		{name: "500 and dies", serve: failWith(500, "{}"), dies: true},
		{name: "502", serve: failWith(502, "{}")},
		{name: "503", serve: failWith(503, "{}")},
		{name: "no room", gateway: true, serve: gatewayError(503, "no-pod", proxy.NotStartedHeader, "1")},
		{name: "no pod", gateway: true, serve: gatewayError(503, "no-pod")},
		{name: "queue timeout", gateway: true, serve: gatewayError(429, "queue-timeout")},
		{name: "key limit", gateway: true, serve: gatewayError(429, "limit-requests")},
		{name: "pod lost", gateway: true, serve: gatewayError(502, "pod-lost")},
		{name: "its pod's 500", gateway: true, serve: failWith(500, "{}", proxy.RegionHeader, "there")},
	}
}

// situation is what a request meets besides the fault.
type situation struct {
	name   string
	faulty int  // how many of the destinations that it tries have the fault
	spent  bool // the retry budgets are used up
	unique bool // it must not run twice
}

var situations = []situation{
	{name: "once", faulty: 1},
	{name: "no budget", faulty: 1, spent: true},
	{name: "not replayable", faulty: 1, unique: true},
	{name: "twice", faulty: 2},
	{name: "always", faulty: 100},
}

// trial has three pods, unless the first destination is a region, and three other regions. It is their Spiller or Fleet.
type trial struct {
	placetest.NoTargets
	fault
	situation

	mu     sync.Mutex
	tried  []string // hosts, in order of their first attempts
	path   []string
	failed map[core.RegionID]time.Time
}

const regionHost = "region-"

// arrive records an attempt, and reports whether its destination has the fault.
func (c *trial) arrive(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.tried, host) {
		c.tried = append(c.tried, host)
	}
	kind, number := "p", slices.Index(c.tried, host)+1
	if strings.HasPrefix(host, regionHost) {
		kind = "R"
	}
	c.path = append(c.path, fmt.Sprint(kind, number))
	return number <= c.faulty
}

func (c *trial) isDead(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := slices.Index(c.tried, host)
	return c.dies && at >= 0 && at < c.faulty
}

// refuses reports whether a connection fails, which then counts as an attempt.
func (c *trial) refuses(host string) bool {
	c.mu.Lock()
	at := slices.Index(append(slices.Clone(c.tried), host), host)
	c.mu.Unlock()
	return c.serve == nil && at < c.faulty && c.arrive(host)
}

func (c *trial) Regions() []core.RegionID { return []core.RegionID{"x", "y", "z"} }
func (c *trial) Route() proxy.Route       { return proxy.Route{} }

func (*trial) HostedTransport() http.RoundTripper { return nil }

func (c *trial) Lost(_ context.Context, id core.RegionID) bool {
	return c.isDead(regionHost + string(id) + ":1")
}

func (c *trial) HasTarget(now time.Time, req core.Query) bool {
	_, ok := c.Spill(now, req, true)
	return ok
}

func (c *trial) Spill(now time.Time, req core.Query, _ bool) (place.SpillLease, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range c.Regions() {
		if !slices.Contains(req.ExcludedRegions, id) && now.Sub(c.failed[id]) > time.Minute {
			return trialLease{c, id}, true
		}
	}
	return nil, false
}

func (c *trial) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	lease, ok := c.Spill(now, req, true)
	return &place.QueueLease{SpillLease: lease}, ok
}

func (c *trial) Lease(ctx context.Context, req core.Query, _ bool) (place.SpillLease, error) {
	if id, _ := place.ChooseRegion(c.Regions(), func(id core.RegionID) bool { return c.Lost(ctx, id) }, &req); id != "" {
		return trialLease{c, id}, nil
	}
	return nil, errors.New("no region")
}

type trialLease struct {
	*trial
	id core.RegionID
}

func (l trialLease) Region() core.RegionID { return l.id }

func (trialLease) Uploaded(time.Time) {}

func (l trialLease) Endpoint() core.Endpoint {
	at, _ := core.ParseEndpoint("http://" + regionHost + string(l.id) + ":1") // it is valid
	return at
}

func (l trialLease) Done(now time.Time, out core.Outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if out.End == core.EndPodLost && !out.SawBytes || out.End == core.EndNotStarted {
		l.failed[l.id] = now
	}
}

// run sends a streamed chat whose first destination is of the given kind, and returns its attempts and status.
func (c *trial) run(t *testing.T, kind string) string {
	healthy := healthyChat(t)
	g := newVirtualRig(t, 3, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		switch {
		case r.Method == "PRI":
			http.Error(w, "only HTTP/1.1", http.StatusHTTPVersionNotSupported)
		case c.arrive(r.Host):
			_, _ = io.Copy(io.Discard, r.Body)
			c.serve(w, r)
		default:
			healthy(w, r)
		}
	}, func(o *options) {
		dial := o.Dial
		o.Spill, o.Dial = c, func(ctx context.Context, network, host string) (net.Conn, error) {
			if c.refuses(host) {
				return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
			}
			return dial(ctx, network, host)
		}
	})
	g.check = func(id core.PodID) {
		if c.isDead(g.pods[id[0]-'a'].OpenAI.String()) {
			g.pool.SetChecks(time.Now(), id, llama, verdict.Checks{Finding: verdict.NotReady})
		}
	}
	switch kind {
	case "router":
		g.engine = engine.VLLMRouter
		fallthrough
	case "pod":
		g.admit("b")
		g.admit("c")
	default:
		g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
	}
	if c.spent {
		g.proxy.SpendBudgets(llama)
	}
	w, r := httptest.NewRecorder(), newRequest(t, http.MethodPost, chatURL, strings.NewReader(streamChat))
	req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: !c.unique, Streams: true}}
	if kind == "region" {
		g.proxy.Relay(w, r, &req, c)
	} else {
		g.proxy.Forward(w, r, &req)
	}
	result := fmt.Sprint(w.Code)
	if isWholeChat(w.Body.String()) {
		result = "ok"
	}
	if w.Header().Get("X-Should-Retry") == "false" {
		result += "!"
	}
	const longest = 5
	if len(c.path) > longest {
		c.path = append(c.path[:longest], "...")
	}
	return strings.Join(append(c.path, result), " ")
}

const decisionsLegend = `Where a request goes when its destinations fail, and what its client gets. p is a pod, and R another region.
The columns say how many destinations fail, or what else is special about a single failure. ! means X-Should-Retry: false.

`

// TestRetryDecisions compares what the proxy does after each kind of failure with a table.
func TestRetryDecisions(t *testing.T) {
	var got strings.Builder
	got.WriteString(decisionsLegend)
	table := tabwriter.NewWriter(&got, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "first at\tfault")
	for _, s := range situations {
		fmt.Fprint(table, "\t", s.name)
	}
	for _, kind := range []string{"pod", "router", "peer", "region"} {
		for _, f := range faults() {
			if local := kind == "pod" || kind == "router"; local && f.gateway {
				continue
			}
			fmt.Fprint(table, "\n", kind, "\t", f.name)
			for _, s := range situations {
				virtualtime.Test(t, func(t *testing.T) {
					c := &trial{fault: f, situation: s, failed: map[core.RegionID]time.Time{}}
					fmt.Fprint(table, "\t", c.run(t, kind))
				})
			}
		}
	}
	fmt.Fprintln(table)
	const file = "testdata/decisions.txt"
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	if *updateDecisions {
		if err := os.WriteFile(file, []byte(got.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || got.String() != string(want) {
		t.Errorf("the decisions differ from %s (%v); rewrite it with -update-decisions if that is intended:\n%s", file, err, &got)
	}
}
