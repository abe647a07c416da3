package attrition

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/requester"
)

// grpcConns is the number of connections that the gRPC clients share. The gateway allows 100
// concurrent streams on each. Three connections would carry the default 300 streams only if the
// streams were spread perfectly evenly, so there is a fourth.
const grpcConns = 4

// load is the test traffic: long streams and short unary requests.
type load struct {
	streams, short *clients
	requests       *cohorts
}

// cohorts groups requests by the faults between which they began.
type cohorts struct {
	mu      sync.Mutex
	current *sync.WaitGroup
}

// join adds a request to the current cohort, and returns the function to call when it has ended.
func (c *cohorts) join() (ended func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.Add(1)
	return c.current.Done
}

// next begins a new cohort, and returns the previous one.
func (c *cohorts) next() *sync.WaitGroup {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous := c.current
	c.current = new(sync.WaitGroup)
	return previous
}

func newLoad(o Options, gateway netip.AddrPort) (load, error) {
	dial := new(net.Dialer).DialContext
	l := load{
		requests: &cohorts{current: new(sync.WaitGroup)},
		streams:  &clients{name: "client", n: o.Streams, tokens: o.Tokens, interToken: o.InterToken},
		short: &clients{
			name: "short client", n: o.Beside, tokens: o.BesideTokens, interToken: o.InterToken,
			// Without a pause between requests, a client would take the slot that it just freed,
			// and so always stay on the most recently restarted pod.
			pause:     time.Duration(o.BesideTokens) * o.InterToken,
			requester: requester.NewHTTP(gateway, dial, requester.Generate, o.Beside),
		},
	}
	var err error
	switch o.Frontend {
	case "grpc":
		l.streams.requester, err = requester.NewGRPC(gateway, dial, grpcConns)
	case "stream":
		l.streams.requester = requester.NewHTTP(gateway, dial, requester.GenerateStream, o.Streams)
	case "unary":
		l.streams.requester = requester.NewHTTP(gateway, dial, requester.Generate, o.Streams)
	default:
		err = fmt.Errorf("unknown frontend %q: must be stream, unary or grpc", o.Frontend)
	}
	return l, err
}

// clients is a group of clients that repeat the same kind of request.
type clients struct {
	name       string
	requester  requester.Requester
	n, tokens  int
	interToken time.Duration
	pause      time.Duration // idle time between two requests of one client

	mu    sync.Mutex
	tally Tally // guarded by mu until run has returned
}

// run runs the group's clients until sending ends, waits for their last requests, and closes their connections.
func (c *clients) run(ctx, sending context.Context, requests *cohorts) {
	defer c.requester.Close()
	var all sync.WaitGroup
	for i := range c.n {
		all.Go(func() {
			// Stagger the clients, so that a fault hits streams at every stage of progress.
			each := time.Duration(c.tokens) * c.interToken
			wait := each * time.Duration(i) / time.Duration(c.n)
			for n := 0; wakeup.Sleep(sending, wait); n++ {
				q := requester.Request{Model: "llama", Prompt: fmt.Sprintf("%s %d asks for the %dth time", c.name, i, n), Tokens: c.tokens}
				ended := requests.join()
				a, err := c.requester.Generate(ctx, q)
				ended()
				c.record(q, a, err)
				wait = c.pause
			}
		})
	}
	all.Wait()
}

// record counts the outcome of a request.
func (c *clients) record(q requester.Request, a requester.Response, err error) {
	want := strings.Join(tritontest.Tokens(q.Model, q.Prompt, q.Tokens), "")
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.tally
	t.Ended++
	if a.Resumed {
		t.Resumed++
	}
	t.Slowest = max(t.Slowest, a.Pause)
	var of *int
	switch {
	case a.Interrupted:
		of = &t.Typed
	case err != nil:
		of = &t.Errors
	case a.Text != want:
		of = &t.Wrong
		err = fmt.Errorf("got %q, want %q", a.Text, want)
	default:
		return
	}
	if *of++; *of <= 3 {
		t.First = append(t.First, fmt.Errorf("%s: %w", c.name, err))
	}
}
