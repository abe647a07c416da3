package liverun

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/liverun/loadgen"
)

// victim is the region in which faults are injected, the nearest to the observed clients.
const victim = "eu-west"

// slowThreshold is the time to first byte above which a request counts as affected. It is above the
// 0.8 s after which a resolver tries another name server, so that one such retry does not count.
const slowThreshold = time.Second

// routingMethod is how a group of clients finds a region.
type routingMethod struct {
	name     string
	by       string
	resolver simulations.Resolver
	// pinned means that the clients always use the gateway of the region that fails. Their results
	// are omitted for faults that take that gateway down.
	pinned bool
}

// everyRequest is a DNS cache lifetime so short that every request needs a new lookup.
const everyRequest = time.Millisecond

var routingMethods = []routingMethod{
	{name: "DNS, cached", by: "dns"},
	{name: "DNS, uncached", by: "dns", resolver: simulations.Resolver{Cap: everyRequest}},
	{name: "redirect", by: "redirect"},
	{name: "forwarded", by: "dns", resolver: simulations.Resolver{Floor: time.Hour}, pinned: true},
}

// sample is the outcome of one request.
type sample struct {
	at       time.Duration
	first    time.Duration // time to first byte; 0 if the request failed
	bad      bool
	toVictim bool // sent to the victim, as far as the client can tell
	byVictim bool // served by the victim
}

// clientGroup holds the clients that use one routing method, and their results.
type clientGroup struct {
	routingMethod
	crowd *loadgen.Generator

	mu      sync.Mutex
	samples []sample
}

func (l *clientGroup) record(r simulations.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := sample{at: r.Arrived, first: r.First, bad: r.Failed || r.First > slowThreshold, toVictim: r.Region <= 0 || r.Forwarded, byVictim: r.Region == 0}
	if r.Failed {
		s.first = 0
	}
	l.samples = append(l.samples, s)
}

// since returns the requests that arrived at or after the given time, in arrival order.
func (l *clientGroup) since(at time.Duration) []sample {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := slices.DeleteFunc(slices.Clone(l.samples), func(s sample) bool { return s.at < at })
	slices.SortFunc(out, func(a, b sample) int { return int(a.at - b.at) })
	return out
}

// last returns the last request that matches kind, among those that arrived at or after the given
// time. The result's arrival time is relative to that time.
func (l *clientGroup) last(from time.Duration, kind func(sample) bool) sample {
	var out sample
	for _, s := range l.since(from) {
		if kind(s) {
			out = s
			out.at -= from
		}
	}
	return out
}

// String describes how the request was affected.
func (s sample) String() string {
	switch {
	case !s.bad:
		return "not affected"
	case s.first == 0:
		return "request failed"
	}
	return fmt.Sprintf("first byte took %.2f s", s.first.Seconds())
}

func (s sample) isBad() bool        { return s.bad }
func (s sample) sentToVictim() bool { return s.toVictim }

// trial is a fault whose impact is timed.
type trial struct {
	name    string
	gateway bool // the fault takes down the gateway
	moves   bool // directors are expected to route to another region
	watch   time.Duration
	faults  []simulations.Fault
}

// trials returns the faults to time. The DNS TTL determines how long the loss of a region
// must be observed.
func trials(d *simulations.Drill) []trial {
	const short = 4 * time.Second
	var partitions []simulations.Fault // clients can still reach the region
	for _, director := range d.World.Directors {
		partitions = append(partitions, simulations.Fault{Do: simulations.Partition, Region: victim, To: director.Name})
	}
	return []trial{
		{name: "a pod crashes", watch: short, faults: []simulations.Fault{{Do: simulations.Crash, Region: victim, Pods: 1}}},
		{name: "all pods of a model crash", moves: true, watch: short, faults: []simulations.Fault{{Do: simulations.Crash, Region: victim}}},
		{name: "a region is killed", gateway: true, moves: true, watch: d.World.TTL + short, faults: []simulations.Fault{{Do: simulations.LoseRegion, Region: victim}}},
		{name: "directors are cut off from a region", moves: true, watch: 2 * short, faults: partitions},
		{name: "a director is killed", watch: short, faults: []simulations.Fault{{Do: simulations.LoseDirector, Director: "ns1"}}},
	}
}

// failoverRun is the state of one FailoverTimes call.
type failoverRun struct {
	deployment *deployment
	groups     []*clientGroup
	began      time.Time
	Times
	out io.Writer
}

// Times configures [FailoverTimes].
type Times struct {
	TTL  time.Duration // TTL of DNS answers
	Runs int           // runs per fault
	// Only, if not empty, selects the faults whose name contains it.
	Only string
}

// FailoverTimes injects each of five faults into a small cluster and prints, per routing
// method, how long clients saw failed or slow requests.
//
// It measures the impact on clients, including DNS caching and spillover ("rhumb drill
// failover"). [client.Client.Failover] measures only how soon directors change their
// answers ("rhumb demo --failover").
func FailoverTimes(ctx context.Context, o Options, x Times, out io.Writer) error {
	d := failoverDrill(x.TTL, routingMethods[0])
	_, net, err := o.plan(d)
	if err != nil {
		return err
	}
	if o, err = o.withDefaults(); err != nil {
		return err
	}
	o.Net, o.noHoldDown = net, true
	err = withDeployment(ctx, o, d, nil, func(ctx context.Context, w *deployment) error {
		t := &failoverRun{deployment: w, Times: x, out: out}
		return t.run(ctx)
	})
	return o.cleanUp(ctx, err)
}

// failoverDrill returns the drill for one routing method: 40 client prefixes near the victim send
// 20 two-token requests per second in total, without retries.
func failoverDrill(ttl time.Duration, x routingMethod) *simulations.Drill {
	d := simulations.DefaultDrill()
	d.Name, d.For, d.World.TTL = "failover-times", 24*time.Hour, ttl
	d.World.Regions = nil
	for _, r := range [][2]string{{victim, "aws/eu-west-1"}, {"us-east", "aws/us-east-1"}, {"ap-northeast", "aws/ap-northeast-1"}} {
		d.World.Regions = append(d.World.Regions, simulations.Region{
			Name: core.RegionID(r[0]), At: r[1], Agents: 1, Models: []simulations.Model{{Name: "llama", Pods: 3, Slots: 24, GPU: "h100-8b"}},
		})
	}
	d.World.Directors = nil
	for i := range 3 {
		d.World.Directors = append(d.World.Directors, simulations.Director{Name: fmt.Sprintf("ns%d", i+1), At: string(d.World.Regions[i].Name)})
	}
	x.resolver.Share, x.resolver.Clients = core.Whole, 1
	d.Clients = simulations.Clients{
		Places: []simulations.Place{{At: "GB", Weight: 1}}, Prefixes: 40, Resolvers: []simulations.Resolver{x.resolver},
		SDK: simulations.SDK{By: x.by, Connect: time.Second, First: 5 * time.Second, Backoff: time.Second},
	}
	one := simulations.Lengths{Median: 2}
	d.Load = []simulations.Load{{Model: "llama", Rate: 20, Shape: "constant", Prompt: one, Answer: one, Streams: core.Whole}}
	d.Timeline, d.Want = nil, nil
	return d
}

func (t *failoverRun) run(ctx context.Context) error {
	for _, x := range routingMethods {
		l := &clientGroup{routingMethod: x}
		c, err := newCrowd(&caches{drill: failoverDrill(t.TTL, x), network: t.deployment.network}, l.record)
		if err != nil {
			return err
		}
		l.crowd = c
		t.groups = append(t.groups, l)
	}
	t.began = time.Now()
	loadCtx, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, l := range t.groups {
		all.Go(func() { l.crowd.Run(loadCtx, t.began) })
	}
	defer all.Wait()
	defer stop()
	client.Pause(ctx, t.TTL)
	_, _ = fmt.Fprintf(t.out, "seconds from the fault to the last request that failed or took over %v, at 20 requests/s: min, median, p99 of %d runs; TTL %v\n", slowThreshold, t.Runs, t.TTL)
	for _, x := range trials(t.deployment.drill) {
		if !strings.Contains(x.name, t.Only) {
			continue
		}
		if slices.Contains(wanFaults, x.faults[0].Do) && t.deployment.opts.Net != "wan" {
			_, _ = fmt.Fprintf(t.out, "\n%s: skipped, requires --net wan\n", x.name)
			continue
		}
		if err := t.runTrial(ctx, x); err != nil {
			return fmt.Errorf("%s: %w", x.name, err)
		}
	}
	return nil
}

// runTrial injects one fault t.Runs times and prints the results.
func (t *failoverRun) runTrial(ctx context.Context, x trial) error {
	took := make([][]sample, len(t.groups)+1)
	for range t.Runs {
		if err := t.waitRecovered(ctx); err != nil {
			return err
		}
		at := time.Since(t.began)
		var reverts []revertFunc
		for _, f := range x.faults {
			revert, err := t.deployment.inject(ctx, &f)
			if err != nil {
				return err
			}
			reverts = append(reverts, revert)
		}
		client.Pause(ctx, x.watch)
		for i, l := range t.groups {
			took[i] = append(took[i], l.last(at, sample.isBad))
		}
		took[len(t.groups)] = append(took[len(t.groups)], t.groups[1].last(at, sample.sentToVictim))
		for _, revert := range reverts {
			if err := revert(ctx); err != nil {
				return err
			}
		}
	}
	_, _ = fmt.Fprintf(t.out, "\n%s\n", x.name)
	for i, l := range t.groups {
		if l.pinned && x.gateway {
			continue
		}
		t.print(l.name, took[i])
	}
	if x.moves {
		t.print("DNS still returns the region", took[len(t.groups)])
	}
	return nil
}

func (t *failoverRun) print(name string, last []sample) {
	slices.SortFunc(last, func(a, b sample) int { return cmp.Compare(a.at, b.at) })
	const p99 = 0.99
	most := last[int(p99*float64(len(last)))]
	_, _ = fmt.Fprintf(t.out, "  %-36s %6.2f %6.2f %6.2f  (%s)\n", name, last[0].at.Seconds(), last[len(last)/2].at.Seconds(), most.at.Seconds(), most)
}

// waitRecovered waits until the cluster is ready and the victim serves all clients normally. It
// then sleeps for a random fraction of a second, so that the next fault is not in step with the
// agents' status reports.
func (t *failoverRun) waitRecovered(ctx context.Context) error {
	if err := t.deployment.cluster.WaitReady(ctx, 90*time.Second, t.checkRecovered); err != nil {
		return err
	}
	return client.OutOfStep(ctx)
}

// checkRecovered returns an error unless the cluster is ready and the victim has served every recent request promptly.
func (t *failoverRun) checkRecovered(ctx context.Context) error {
	const recent, enough = 2 * time.Second, 10
	for _, l := range t.groups {
		seen := l.since(time.Since(t.began) - recent)
		if len(seen) < enough || slices.ContainsFunc(seen, func(s sample) bool { return s.bad || !s.byVictim }) {
			return fmt.Errorf("clients (%s) have not recovered from the last fault", l.name)
		}
	}
	return t.deployment.stack.checkReady(ctx)
}
