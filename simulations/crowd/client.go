package crowd

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/client"
)

// person is a /24 that sends requests, and shares connections.
type person struct {
	crowd    *Crowd
	place    *place
	unit     netip.Prefix
	resolver *resolver

	mu     sync.Mutex
	http   *http.Transport // made at the first request
	region int             // to which there is a connection, -1 for none
	used   time.Time
	routes map[regions.ModelName]route
}

// route is what GET /v1/route has said.
type route struct {
	to   []int
	ends time.Time
}

// request is one client's, from its first try to its last.
type request struct {
	*person
	load           *load
	arrived        time.Duration
	prompt, answer int
	streams        bool

	fresh     bool // a kept connection has failed it: it makes one
	begun     bool // a byte of an answer has come
	first     time.Duration
	region    int // that was asked
	server    int // that answered
	sent      int
	resumed   bool
	forwarded bool
}

var (
	errLate   = errors.New("timed out waiting for the response")
	errBroken = errors.New("response was truncated")
)

// run tries until there is an answer, or the client gives up.
func (q *request) run(ctx context.Context) {
	sdk := &q.crowd.opts.Drill.Clients.SDK
	q.server = -1
	err := q.attempt(ctx)
	for tries := 0; err != nil && !q.begun && tries < sdk.Retries; tries++ {
		q.leave()
		pause := sdk.Backoff << tries
		client.Pause(ctx, pause+rand.N(pause/2+1))
		q.fresh, q.forwarded = true, false
		err = q.attempt(ctx)
	}
	if ctx.Err() != nil {
		return // the drill was given up
	}
	out := simulations.Request{
		Arrived: q.arrived, First: q.first, Region: q.server, Failed: err != nil, Cut: err != nil && q.begun,
		Resumed: q.resumed, Forwarded: q.forwarded, Away: q.server != q.place.near, Sent: q.sent,
	}
	if err != nil {
		q.leave()
		out.Region = -1
	}
	q.crowd.record(out)
}

// attempt is a try whose error is counted.
func (q *request) attempt(ctx context.Context) error {
	err := q.try(ctx)
	if err != nil {
		q.crowd.err(err)
	}
	return err
}

// try asks once: by a connection that is there, or by those that who directs names.
func (q *request) try(ctx context.Context) error {
	if to, ok := q.kept(); ok && !q.fresh {
		begun := time.Now()
		err := q.send(ctx, to)
		// One whose other end has gone is reset as soon as it is used, and the client
		// makes another.
		if err == nil || q.begun || q.sent > 0 || time.Since(begun) > stale {
			return err
		}
		q.fresh = true
	}
	q.leave()
	to, err := q.find(ctx)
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

// stale is how soon a connection that has gone fails: a round trip of any length.
const stale = 400 * time.Millisecond

// find asks who directs where to go.
func (q *request) find(ctx context.Context) ([]int, error) {
	model := q.load.spec.Model
	switch q.crowd.opts.Drill.Clients.SDK.By {
	case "redirect":
		return q.refer(ctx)
	case "route":
		q.mu.Lock()
		r, known := q.routes[model]
		q.mu.Unlock()
		if known && time.Now().Before(r.ends) {
			return r.to, nil
		}
		to, err := q.route(ctx)
		if err != nil && known {
			return r.to, nil // what it was told before is better than nothing
		}
		return to, err
	}
	addrs, err := q.resolver.resolve(ctx, q.unit, model)
	if err != nil {
		return nil, err
	}
	return q.crowd.regionsAt(addrs)
}

// regionsAt are the regions with these addresses.
func (c *Crowd) regionsAt(addrs []netip.Addr) ([]int, error) {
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

// kept is the region to which there is a connection that may be used.
func (p *person) kept() (int, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.region, p.region >= 0 && time.Since(p.used) < p.crowd.opts.Drill.Clients.SDK.Reuse
}

// keep remembers the region to which there is a connection, or that there is none.
func (p *person) keep(region int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.region, p.used = region, time.Now()
}

// leave closes what is idle, so that the next request makes a connection.
func (p *person) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.region = -1
	if p.http != nil {
		p.http.CloseIdleConnections()
	}
}

func (p *person) close() { p.leave() }
