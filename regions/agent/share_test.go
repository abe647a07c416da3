package agent

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// simRegion runs a region's agents over shared pods in virtual time, with pools and
// gossip but no probes or gateways.
type simRegion struct {
	t      *testing.T
	net    *gossiptest.Network
	agents []*simAgent
	specs  []core.Pod
	rng    *rand.Rand
	wg     sync.WaitGroup

	mu   sync.Mutex
	mean time.Duration      // mean request duration; an hour if zero; guarded by mu
	on   map[core.PodID]int // requests of all agents; guarded by mu
	peak map[core.PodID]int // maximum of on; guarded by mu
}

// simAgent is one simulated agent with its request queue.
type simAgent struct {
	*Agent
	crew *simRegion
	stop context.CancelFunc

	mu      sync.Mutex
	queued  int  // requests that wait; guarded by mu
	serving bool // a goroutine is serving the queue; guarded by mu
	again   bool // it must check the queue again; guarded by mu
	served  int
}

const crewModel = "llama"

// inSimRegion runs f once all agents have joined, with every pod in state st.
func inSimRegion(t *testing.T, agents, pods, slots int, finding verdict.Finding, f func(c *simRegion)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		c := &simRegion{
			t: t, net: gossiptest.NewNetwork(1), rng: rand.New(rand.NewPCG(3, 4)),
			on: map[core.PodID]int{}, peak: map[core.PodID]int{},
		}
		c.net.Delay(func(netip.AddrPort, netip.AddrPort) time.Duration { return time.Millisecond })
		for i := range pods {
			c.specs = append(c.specs, core.Pod{
				ID: core.PodID(fmt.Sprintf("pod-%02d", i)), HTTP: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, 0, byte(i)}), 8000),
				Models: []core.PodModel{{Name: crewModel, Slots: slots}},
			})
		}
		fleets, err := fleet.NewAuthority("test", time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		id, err := fleets.Issue(fleet.Request{Role: fleet.RoleRegion, Name: "eu-west", Grant: fleet.Grant{Endpoints: []core.Endpoint{endpointOf("eu-west")}}}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		for i := range agents {
			c.join(i, id, fleet.NewRoots(fleets), finding)
		}
		defer func() {
			for _, h := range c.agents {
				h.stop()
			}
			c.wg.Wait()
			c.advance(time.Minute) // memberlist's goroutines end late
		}()
		c.advance(30 * time.Second)
		for _, h := range c.agents {
			if n := len(h.gossip.Members()); n != agents {
				t.Fatalf("%s knows %d members", h.opts.Gossip.Name, n)
			}
		}
		f(c)
	})
}

// join starts an agent.
func (c *simRegion) join(i int, id *fleet.Identity, roots *fleet.Roots, finding verdict.Finding) {
	c.t.Helper()
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots = fmt.Sprint("eu-west/agent-", i), id, roots
	o.Keys, o.Label = [][]byte{bytes.Repeat([]byte{7}, ring.Size)}, "test"
	o.Transport = c.net.Transport(netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 7946))
	o.Seeds = gossip.StaticSeeds("10.0.0.0:7946")
	found := discovery.NewUnion(1, slog.New(slog.DiscardHandler), discovery.NewMetrics(nil))
	found.Set(0, c.specs)
	h := &simAgent{Agent: &Agent{
		opts: Options{Region: "eu-west", Gossip: o, Now: time.Now}, log: slog.New(slog.DiscardHandler),
		pods: found, peers: map[string]peerReport{},
	}, crew: c}
	o.OnRecord = h.handleRecord
	node, err := gossip.New(o)
	if err != nil {
		c.t.Fatal(err)
	}
	h.gossip = node
	pools := pool.DefaultOptions()
	pools.Seed, pools.Models = uint64(i), []core.ModelName{crewModel}
	pools.OnFree = func(core.ModelName) { h.serveQueue() }
	h.local = placement.New(placement.Options{ID: "eu-west", Pool: pools})
	h.pool = h.local.Pool
	h.pool.SetPods(time.Now(), c.specs)
	for _, p := range c.specs {
		h.pool.SetChecks(time.Now(), p.ID, crewModel, verdict.Checks{Finding: finding})
	}
	ctx, stop := context.WithCancel(context.Background())
	h.stop = stop
	c.agents = append(c.agents, h)
	c.wg.Go(func() {
		if err := node.Run(ctx); err != nil {
			c.t.Error(err)
		}
	})
	c.wg.Go(func() { _ = h.share(ctx) })
	c.wg.Go(func() { h.ticks(ctx) })
}

// ticks runs the periodic updates of a real agent.
func (h *simAgent) ticks(ctx context.Context) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			h.pool.Tick(time.Now())
			h.forgetPeers(time.Now())
		}
	}
}

// advance lets virtual time pass.
func (c *simRegion) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// submit submits a request to the agent.
func (h *simAgent) submit() {
	h.mu.Lock()
	h.queued++
	h.mu.Unlock()
	h.serveQueue()
}

// serveQueue assigns queued requests to free slots.
func (h *simAgent) serveQueue() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.again = true; h.serving {
		return
	}
	h.serving = true
	for h.again && h.queued > 0 {
		h.again = false
		h.mu.Unlock()
		lease, refusal := h.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: crewModel}})
		if refusal == pool.Claimed {
			h.crew.begin(lease)
		}
		h.mu.Lock()
		if refusal == pool.Claimed {
			h.queued--
			h.served++
			h.again = true
		}
	}
	h.serving = false
}

// placedCount is how many of its requests have been given a pod.
func (h *simAgent) placedCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.served
}

// begin is a request on a pod, which answers after 100 ms.
func (c *simRegion) begin(lease *pool.Lease) {
	const ttft = 100 * time.Millisecond
	c.mu.Lock()
	defer c.mu.Unlock()
	id := lease.Pod().ID
	c.on[id]++
	c.peak[id] = max(c.peak[id], c.on[id])
	lasts := time.Hour
	if c.mean > 0 {
		lasts = ttft + time.Duration(c.rng.ExpFloat64()*float64(c.mean))
	}
	time.AfterFunc(ttft, func() { lease.RecordFirstToken(time.Now(), ttft, 10) })
	time.AfterFunc(lasts, func() { c.end(lease) })
}

func (c *simRegion) end(lease *pool.Lease) {
	c.mu.Lock()
	c.on[lease.Pod().ID]--
	c.mu.Unlock()
	lease.Done(time.Now(), core.Outcome{End: core.EndServed, TTFT: 100 * time.Millisecond, Took: time.Second})
}

// state returns the current and peak requests per pod, each sorted.
func (c *simRegion) state() (on, peak []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.specs {
		on, peak = append(on, c.on[p.ID]), append(peak, c.peak[p.ID])
	}
	slices.Sort(on)
	slices.Sort(peak)
	return on, peak
}

// fill schedules each[i] requests at agent i, at random times within a period.
func (c *simRegion) fill(within time.Duration, each ...int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, h := range c.agents {
		for range each[i] {
			time.AfterFunc(time.Duration(c.rng.Int64N(int64(within))), h.submit)
		}
	}
}

// TestBurst sends 500 requests within 100 ms to agents that share ten idle pods
// of 32 slots. Each agent may assign a pod's last slot, so N agents overshoot
// by at most N-1. No slot stays empty. Partitioned agents overshoot much more.
func TestBurst(t *testing.T) {
	const slots = 32
	// If an agent's first report is lost, the next comes 50 ms later. By then
	// its peer has assigned 125 more requests, over ten pods.
	const lost = 13
	for _, x := range []struct {
		loss core.Permille
		deaf bool
		each []int
		most int // on one pod
	}{
		{each: []int{250, 250}, most: slots + 1},
		{each: []int{250, 250}, loss: 100, most: slots + 1 + lost},
		{each: []int{450, 50}, most: slots + 1},
		{each: []int{500, 0}, most: slots},
		{each: []int{125, 125, 125, 125}, most: slots + 3},
		{each: []int{125, 125, 125, 125}, loss: 100, most: slots + 3 + lost},
		{each: []int{50, 50, 50, 50, 50, 50, 50, 50, 50, 50}, most: slots + 9},
		{each: []int{250, 250}, deaf: true, most: 50},
	} {
		t.Run(fmt.Sprint(x.each, " loss ", x.loss, " deaf ", x.deaf), func(t *testing.T) {
			inSimRegion(t, len(x.each), 10, slots, verdict.Passing, func(c *simRegion) {
				c.net.Loss(x.loss)
				if x.deaf {
					c.net.Cut(func(_, _ netip.AddrPort) bool { return true })
				}
				c.fill(100*time.Millisecond, x.each...)
				c.advance(time.Second)
				on, peak := c.state()
				t.Log("on the pods:", on)
				sum := 0
				for _, n := range on {
					sum += n
				}
				if most := peak[9]; most > x.most || x.deaf && most <= slots+slots/2 {
					t.Errorf("%d on one pod, want at most %d", most, x.most)
				}
				if on[0] < slots || 2*on[9]*10 > 3*sum {
					t.Errorf("from %d to %d on a pod", on[0], on[9])
				}
			})
		})
	}
}

// TestOverloadOfAgents overloads the pods for 20 s. All agents see each freed
// slot, and must refill it promptly with bounded overshoot.
func TestOverloadOfAgents(t *testing.T) {
	const slots = 32
	for _, each := range [][]int{{2000, 2000}, {3800, 200}, {1000, 1000, 1000, 1000}} {
		t.Run(fmt.Sprint(each), func(t *testing.T) {
			inSimRegion(t, len(each), 10, slots, verdict.Passing, func(c *simRegion) {
				c.net.Loss(100)
				c.mu.Lock()
				c.mean = 2 * time.Second
				c.mu.Unlock()
				c.fill(20*time.Second, each...)
				c.advance(4 * time.Second)
				sum, looks := 0, 0
				for range 1500 {
					c.advance(10 * time.Millisecond)
					on, _ := c.state()
					for _, n := range on {
						sum += n
					}
					looks += len(on)
				}
				_, peak := c.state()
				mean := float64(sum) / float64(looks)
				t.Logf("at most %d on a pod, %.2f in the mean", peak[9], mean)
				if peak[9] > slots+len(each)-1 {
					t.Errorf("%d on one pod of %d slots and %d agents", peak[9], slots, len(each))
				}
				if mean < 0.98*slots {
					t.Errorf("%.2f on a pod in the mean while requests wait", mean)
				}
			})
		})
	}
}

// TestFirstReadyPodIsNotFlooded checks that two agents with 400 queued requests each do
// not flood the first of 30 pods to become ready. Each may fill its slow start
// capacity once, before the peer's first report.
func TestFirstReadyPodIsNotFlooded(t *testing.T) {
	const slots = 32
	inSimRegion(t, 2, 30, slots, verdict.NotReady, func(c *simRegion) {
		c.fill(time.Second, 400, 400)
		c.advance(2 * time.Second)
		if on, _ := c.state(); on[29] != 0 {
			t.Fatalf("%d on a pod that is not there", on[29])
		}
		ready := func(i int) {
			for _, h := range c.agents {
				h.pool.SetChecks(time.Now(), c.specs[i].ID, crewModel, verdict.Checks{Finding: verdict.Passing, Recovered: true})
			}
		}
		ready(0)
		// No peer report has arrived yet.
		const open = slots / 10
		if on, _ := c.state(); on[29] != 2*open {
			t.Errorf("%d on the first pod at once, want %d of each agent", on[29], open)
		}
		for i := range c.specs[1:] {
			c.advance(500 * time.Millisecond)
			ready(i + 1)
		}
		c.advance(20 * time.Second)
		on, peak := c.state()
		t.Log("on the pods:", on, "at most", peak[29])
		if peak[29] > slots+1 {
			t.Errorf("%d on a pod of %d slots", peak[29], slots)
		}
		if c.agents[0].placedCount()+c.agents[1].placedCount() != 800 {
			t.Errorf("%d and %d of 400 are served", c.agents[0].placedCount(), c.agents[1].placedCount())
		}
	})
}

// TestDepartedPeerReleasesSlots checks that a peer's slots are released 2 to 3 s after it
// dies, and immediately when it leaves.
func TestDepartedPeerReleasesSlots(t *testing.T) {
	const slots, pods = 8, 10
	for _, x := range []struct {
		name      string
		end       func(h *simAgent)
		from, all time.Duration // when the first and the last slot is given away
	}{
		{"it dies", func(h *simAgent) { h.gossip.Kill(); h.stop() }, 1900 * time.Millisecond, 3200 * time.Millisecond},
		{"it announces its departure", func(h *simAgent) { h.stop() }, 0, time.Second},
	} {
		t.Run(x.name, func(t *testing.T) {
			inSimRegion(t, 2, pods, slots, verdict.Passing, func(c *simRegion) {
				gone, stays := c.agents[0], c.agents[1]
				c.fill(100*time.Millisecond, slots*pods, 0)
				c.advance(time.Second)
				c.fill(100*time.Millisecond, 0, slots*pods)
				c.advance(10 * time.Second)
				if gone.placedCount() != slots*pods || stays.placedCount() != 0 {
					t.Fatalf("%d are served at the one and %d at the other", gone.placedCount(), stays.placedCount())
				}
				x.end(gone)
				at := time.Now()
				var first time.Duration
				for stays.placedCount() < slots*pods {
					c.advance(10 * time.Millisecond)
					if stays.placedCount() > 0 && first == 0 {
						first = time.Since(at)
					}
					if time.Since(at) > time.Minute {
						t.Fatalf("%d are served after a minute", stays.placedCount())
					}
				}
				t.Log("the first slot after", first, "the last after", time.Since(at))
				if first < x.from-core.StatusEvery || time.Since(at) > x.all {
					t.Errorf("the first slot after %v, the last after %v", first, time.Since(at))
				}
			})
		})
	}
}

// freeSlots is how many requests the agent would give a pod now.
func (h *simAgent) freeSlots() int {
	var held []*pool.Lease
	for {
		l, refusal := h.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: crewModel}})
		if refusal != pool.Claimed {
			break
		}
		held = append(held, l)
	}
	for _, l := range held {
		l.Done(time.Now(), core.Outcome{End: core.EndNotStarted})
	}
	return len(held)
}

// TestPeerLoadAppliesToNewPod checks that stored peer reports apply to a newly
// discovered pod.
func TestPeerLoadAppliesToNewPod(t *testing.T) {
	const slots = 8
	inSimRegion(t, 2, 2, slots, verdict.Passing, func(c *simRegion) {
		late := c.agents[1]
		sees := func(pods []core.Pod) {
			late.podsMu.Lock()
			defer late.podsMu.Unlock()
			late.pool.SetPods(time.Now(), pods)
			late.pods.Set(0, pods)
			late.reapplyPeersLocked()
			for _, p := range pods {
				late.pool.SetChecks(time.Now(), p.ID, crewModel, verdict.Checks{Finding: verdict.Passing})
			}
		}
		sees(c.specs[:1])
		c.fill(time.Millisecond, slots, 0) // half on each
		c.advance(900 * time.Millisecond)
		if got := late.freeSlots(); got != slots/2 {
			t.Errorf("room for %d on one pod", got)
		}
		sees(c.specs)
		if got := late.freeSlots(); got != slots {
			t.Errorf("room for %d on both", got)
		}
	})
}

// TestPartitionedPeerLoadExpires checks that a partitioned peer's load expires after
// 3 s and counts again once it reconnects.
func TestPartitionedPeerLoadExpires(t *testing.T) {
	const slots = 8
	inSimRegion(t, 2, 1, slots, verdict.Passing, func(c *simRegion) {
		c.fill(time.Millisecond, slots/2, 0)
		c.advance(time.Second)
		for _, x := range []struct {
			after time.Duration
			cut   bool
			want  int
		}{
			{0, true, slots / 2}, {1400 * time.Millisecond, true, slots / 2}, {2 * time.Second, true, slots}, {0, false, slots},
			{30 * time.Second, false, slots / 2},
		} {
			if c.net.Heal(); x.cut {
				c.net.Cut(func(_, _ netip.AddrPort) bool { return true })
			}
			c.advance(x.after)
			if got := c.agents[1].freeSlots(); got != x.want {
				t.Errorf("%v on, cut off %v: room for %d, want %d", x.after, x.cut, got, x.want)
			}
		}
	})
}
