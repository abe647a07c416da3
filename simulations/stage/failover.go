package stage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/client"
	"github.com/rhumb-lb/rhumb/simulations/crowd"
)

// victim is the region that is struck, the nearest to the clients who are watched.
const victim = "eu-west"

// slow is from when on a request counts as failed: its client has noticed. A resolver that
// asks another name server after 0.8 s is not worth noticing.
const slow = time.Second

// way is how some of the clients find a region.
type way struct {
	name     string
	by       string
	resolver simulations.Resolver
	// stays: it has the victim's gateway for good, and is of no use when that is lost.
	stays bool
}

const everyRequest = time.Millisecond // shorter than any pause between two

var ways = []way{
	{name: "DNS, cached", by: "dns"},
	{name: "DNS, uncached", by: "dns", resolver: simulations.Resolver{Cap: everyRequest}},
	{name: "redirect", by: "redirect"},
	{name: "forwarded", by: "dns", resolver: simulations.Resolver{Floor: time.Hour}, stays: true},
}

// seenRequest is one request of a way.
type seenRequest struct {
	at    time.Duration
	first time.Duration // to the first byte, 0 if it failed
	bad   bool
	there bool // it was the victim that was asked, as far as can be told
	home  bool // the victim answered
}

// lane is a way with its clients and what they saw.
type lane struct {
	way
	crowd *crowd.Crowd

	mu   sync.Mutex
	seen []seenRequest
}

func (l *lane) note(r simulations.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := seenRequest{at: r.Arrived, first: r.First, bad: r.Failed || r.First > slow, there: r.Region <= 0 || r.Forwarded, home: r.Region == 0}
	if r.Failed {
		s.first = 0
	}
	l.seen = append(l.seen, s)
}

// since are what was seen from a moment on, in the order of arrival.
func (l *lane) since(at time.Duration) []seenRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := slices.DeleteFunc(slices.Clone(l.seen), func(s seenRequest) bool { return s.at < at })
	slices.SortFunc(out, func(a, b seenRequest) int { return int(a.at - b.at) })
	return out
}

// last is the last request of a kind after a moment, from which its time counts.
func (l *lane) last(from time.Duration, kind func(seenRequest) bool) seenRequest {
	var out seenRequest
	for _, s := range l.since(from) {
		if kind(s) {
			out = s
			out.at -= from
		}
	}
	return out
}

// String says what was wrong with the request.
func (s seenRequest) String() string {
	switch {
	case !s.bad:
		return "nothing"
	case s.first == 0:
		return "request failed"
	}
	return fmt.Sprintf("first byte took %.2f s", s.first.Seconds())
}

func (s seenRequest) isBad() bool   { return s.bad }
func (s seenRequest) isThere() bool { return s.there }

// trial is a kind of fault that is timed.
type trial struct {
	name     string
	gateway  bool // the gateway is lost, too
	moves    bool // answers are to name another region
	needsWAN bool
	watch    time.Duration
	strike   func(context.Context, *world) (ending, error)
}

// trials are timed for as long as it takes; ttl is that of answers.
func trials(ttl time.Duration) []trial {
	const short = 4 * time.Second
	fault := func(f simulations.Fault) func(context.Context, *world) (ending, error) {
		return func(ctx context.Context, w *world) (ending, error) { return w.strike(ctx, &f) }
	}
	return []trial{
		{name: "a pod crashes", watch: short, strike: fault(simulations.Fault{Do: simulations.Crash, Region: victim, Pods: 1})},
		{name: "all pods of a model crash", moves: true, watch: short, strike: fault(simulations.Fault{Do: simulations.Crash, Region: victim})},
		{name: "a region is killed", gateway: true, moves: true, watch: ttl + short, strike: fault(simulations.Fault{Do: simulations.LoseRegion, Region: victim})},
		{name: "directors are cut off from a region", moves: true, needsWAN: true, watch: 2 * short, strike: cutOff},
		{name: "a director is killed", watch: short, strike: fault(simulations.Fault{Do: simulations.LoseDirector, Director: "ns1"})},
	}
}

// cutOff cuts all directors off from the victim, whose clients still reach it.
func cutOff(_ context.Context, w *world) (ending, error) {
	var ends []ending
	for i := range w.drill.World.Directors {
		end, err := w.ground.(weather).strike(&simulations.Fault{Do: simulations.Partition, Region: victim, To: w.drill.World.Directors[i].Name})
		if err != nil {
			return nil, err
		}
		ends = append(ends, end)
	}
	return func(ctx context.Context) error {
		var errs []error
		for _, end := range ends {
			errs = append(errs, end(ctx))
		}
		return errors.Join(errs...)
	}, nil
}

// times is what is timed.
type times struct {
	world *world
	lanes []*lane
	began time.Time
	Times
	out io.Writer
}

// Times say what is timed.
type Times struct {
	TTL  time.Duration // of answers
	Runs int           // of each fault
	// Only, if not empty, is a part of the names of the faults that are wanted.
	Only string
}

// FailoverTimes strikes a small world so many times in each of five ways, and prints how
// long its clients noticed, by how they find a region.
func FailoverTimes(ctx context.Context, o Options, x Times, out io.Writer) error {
	d := timed(x.TTL, ways[0])
	_, net, err := o.plan(d)
	if err != nil {
		return err
	}
	if o, err = o.complete(); err != nil {
		return err
	}
	o.Net, o.atOnce = net, true
	err = inWorld(ctx, o, d, nil, func(ctx context.Context, w *world) error {
		t := &times{world: w, Times: x, out: out}
		return t.run(ctx)
	})
	return o.clear(ctx, err)
}

// timed is the drill of a way's clients: forty networks near the victim, who ask for an
// answer of two tokens twenty times a second, once.
func timed(ttl time.Duration, x way) *simulations.Drill {
	d := simulations.DefaultDrill()
	d.Name, d.For, d.World.TTL = "failover-times", 24*time.Hour, ttl
	d.World.Regions = nil
	for _, r := range [][2]string{{victim, "aws/eu-west-1"}, {"us-east", "aws/us-east-1"}, {"ap-northeast", "aws/ap-northeast-1"}} {
		d.World.Regions = append(d.World.Regions, simulations.Region{
			Name: regions.ID(r[0]), At: r[1], Agents: 1, Models: []simulations.Model{{Name: "llama", Pods: 3, Slots: 24, GPU: "h100-8b"}},
		})
	}
	d.World.Directors = nil
	for i := range 3 {
		d.World.Directors = append(d.World.Directors, simulations.Director{Name: fmt.Sprintf("ns%d", i+1), At: string(d.World.Regions[i].Name)})
	}
	x.resolver.Share, x.resolver.Clients = regions.Whole, 1
	d.Clients = simulations.Clients{
		Places: []simulations.Place{{At: "GB", Weight: 1}}, Prefixes: 40, Resolvers: []simulations.Resolver{x.resolver},
		SDK: simulations.SDK{By: x.by, Connect: time.Second, First: 5 * time.Second, Backoff: time.Second},
	}
	one := simulations.Lengths{Median: 2}
	d.Load = []simulations.Load{{Model: "llama", Rate: 20, Shape: "constant", Prompt: one, Answer: one, Streams: regions.Whole}}
	d.Timeline, d.Want = nil, nil
	return d
}

// open makes the clients of each way.
func (t *times) open() error {
	for _, x := range ways {
		l := &lane{way: x}
		c, err := newCrowd(&caches{drill: timed(t.TTL, x), ground: t.world.ground}, l.note)
		if err != nil {
			return err
		}
		l.crowd = c
		t.lanes = append(t.lanes, l)
	}
	return nil
}

func (t *times) run(ctx context.Context) error {
	if err := t.open(); err != nil {
		return err
	}
	t.began = time.Now()
	asking, over := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, l := range t.lanes {
		all.Go(func() { l.crowd.Run(asking, t.began) })
	}
	defer all.Wait()
	defer over()
	client.Pause(ctx, t.TTL)
	_, _ = fmt.Fprintf(t.out, "seconds from the fault to the last request that failed or took over %v, at 20 requests/s: min, median, p99 of %d runs; TTL %v\n", slow, t.Runs, t.TTL)
	for _, x := range trials(t.TTL) {
		if !strings.Contains(x.name, t.Only) {
			continue
		}
		if _, has := t.world.ground.(weather); x.needsWAN && !has {
			_, _ = fmt.Fprintf(t.out, "\n%s: skipped, requires --net wan\n", x.name)
			continue
		}
		if err := t.try(ctx, x); err != nil {
			return fmt.Errorf("%s: %w", x.name, err)
		}
	}
	return nil
}

// try strikes so many times, and prints what was seen.
func (t *times) try(ctx context.Context, x trial) error {
	took := make([][]seenRequest, len(t.lanes)+1)
	for range t.Runs {
		if err := t.calm(ctx); err != nil {
			return err
		}
		at := time.Since(t.began)
		end, err := x.strike(ctx, t.world)
		if err != nil {
			return err
		}
		client.Pause(ctx, x.watch)
		for i, l := range t.lanes {
			took[i] = append(took[i], l.last(at, seenRequest.isBad))
		}
		took[len(t.lanes)] = append(took[len(t.lanes)], t.lanes[1].last(at, seenRequest.isThere))
		if err := end(ctx); err != nil {
			return err
		}
	}
	_, _ = fmt.Fprintf(t.out, "\n%s\n", x.name)
	for i, l := range t.lanes {
		if l.stays && x.gateway {
			continue
		}
		t.print(l.name, took[i])
	}
	if x.moves {
		t.print("DNS still returns the region", took[len(t.lanes)])
	}
	return nil
}

func (t *times) print(name string, last []seenRequest) {
	slices.SortFunc(last, func(a, b seenRequest) int { return cmp.Compare(a.at, b.at) })
	const p99 = 0.99
	most := last[int(p99*float64(len(last)))]
	_, _ = fmt.Fprintf(t.out, "  %-36s %6.2f %6.2f %6.2f  (%s)\n", name, last[0].at.Seconds(), last[len(last)/2].at.Seconds(), most.at.Seconds(), most)
}

// calm waits until the world is whole, its clients are at home and well, and a random part
// of a second more.
func (t *times) calm(ctx context.Context) error {
	const most, still = 90 * time.Second, 2 * time.Second
	begun := time.Now()
	for time.Since(begun) < most {
		client.Pause(ctx, 200*time.Millisecond)
		if err := errors.Join(ctx.Err(), t.world.cluster.PollExit()); err != nil {
			return err
		}
		if t.world.staff.whole(ctx) == nil && t.isCalm(time.Since(t.began)-still) {
			return client.OutOfStep(ctx)
		}
	}
	return fmt.Errorf("clients have not recovered %v after the last fault", most)
}

// isCalm reports that all requests since a moment were answered well by the victim.
func (t *times) isCalm(since time.Duration) bool {
	for _, l := range t.lanes {
		seen := l.since(since)
		const enough = 10
		if len(seen) < enough || slices.ContainsFunc(seen, func(s seenRequest) bool { return s.bad || !s.home }) {
			return false
		}
	}
	return true
}
