package loadgen

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// clientNet is a /24 network whose requests share connections.
type clientNet struct {
	crowd    *Generator
	place    *place
	prefix   netip.Prefix
	resolver *resolver

	mu     sync.Mutex
	http   *http.Transport // created on first use
	region int             // region of the keep-alive connection, or -1
	used   time.Time
	routes map[core.ModelName]route
}

// route is a cached response of GET /v1/route.
type route struct {
	to   []int
	ends time.Time
}

// request is a client request, including its retries.
type request struct {
	*clientNet
	load           *load
	arrived        time.Duration
	prompt, answer int
	streams        bool

	fresh     bool // do not reuse a connection
	begun     bool // the first response byte has arrived
	first     time.Duration
	server    int // region that served it
	sent      int
	resumed   bool
	forwarded bool
}

var (
	errTimeout   = errors.New("timed out waiting for the response")
	errTruncated = errors.New("response was truncated")
)

// run sends the request, retries as the SDK would, and records the outcome.
func (q *request) run(ctx context.Context) {
	sdk := &q.crowd.opts.Drill.Clients.SDK
	q.server = -1
	err := q.try(ctx)
	for tries := 0; err != nil && !q.begun && tries < sdk.Retries; tries++ {
		q.crowd.countError(err)
		q.disconnect()
		pause := sdk.Backoff << tries
		client.Pause(ctx, pause+rand.N(pause/2+1))
		q.fresh, q.forwarded = true, false
		err = q.try(ctx)
	}
	if ctx.Err() != nil {
		return // the drill was canceled
	}
	out := simulations.Request{
		Arrived: q.arrived, First: q.first, Region: q.server, Failed: err != nil, Cut: err != nil && q.begun,
		Resumed: q.resumed, Forwarded: q.forwarded, Away: q.server != q.place.near, Sent: q.sent, Model: q.load.spec.Model,
	}
	if err != nil {
		q.crowd.countError(err)
		q.disconnect()
		out.Region = -1
	}
	q.crowd.record(out)
}

// try sends the request once, on a keep-alive connection or after looking up a region.
func (q *request) try(ctx context.Context) error {
	if to, ok := q.reusable(); ok && !q.fresh {
		begun := time.Now()
		err := q.send(ctx, to)
		// A quick failure without any response means that the kept connection was already dead and
		// has been reset. The client then opens a new one; any other outcome ends this attempt.
		if err == nil || q.begun || q.sent > 0 || time.Since(begun) > resetWithin {
			return err
		}
		q.fresh = true
	}
	q.disconnect()
	to, err := q.lookup(ctx)
	if err != nil {
		return err
	}
	if !q.crowd.opts.Drill.Clients.SDK.Fallback {
		to = to[:1]
	}
	for _, region := range to {
		if err = q.send(ctx, region); !errors.As(err, new(dialError)) {
			return err
		}
	}
	return err
}

// resetWithin is the longest that a request on a dead keep-alive connection takes to fail: one
// worst-case round trip.
const resetWithin = 400 * time.Millisecond

// lookup finds regions by DNS, redirect or the route API.
func (q *request) lookup(ctx context.Context) ([]int, error) {
	model := q.load.spec.Model
	switch q.crowd.opts.Drill.Clients.SDK.By {
	case "redirect":
		return q.queryRedirector(ctx)
	case "route":
		q.mu.Lock()
		r, known := q.routes[model]
		q.mu.Unlock()
		if known && time.Now().Before(r.ends) {
			return r.to, nil
		}
		to, err := q.route(ctx)
		if err != nil && known {
			return r.to, nil // fall back to the expired route
		}
		return to, err
	}
	addrs, err := q.resolver.resolve(ctx, q.prefix, model)
	if err != nil {
		return nil, err
	}
	return q.crowd.regionsAt(addrs)
}

// regionsAt maps gateway addresses to region indexes.
func (c *Generator) regionsAt(addrs []netip.Addr) ([]int, error) {
	var out []int
	for _, a := range addrs {
		if r, ok := c.regionAt[a]; ok {
			out = append(out, r)
		}
	}
	if len(out) == 0 {
		return nil, errors.New("DNS answer contains no region's address")
	}
	return out, nil
}

// reusable returns the region of the keep-alive connection and whether it can still be used.
func (p *clientNet) reusable() (int, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.region, p.region >= 0 && time.Since(p.used) < p.crowd.opts.Drill.Clients.SDK.Reuse
}

// markUsed records that the connection to a region was just used.
func (p *clientNet) markUsed(region int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.region, p.used = region, time.Now()
}

// disconnect closes idle connections, so that the next request dials again.
func (p *clientNet) disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.region = -1
	if p.http != nil {
		p.http.CloseIdleConnections()
	}
}
