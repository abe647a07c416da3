package pool_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// This file runs generated fleets of equal pods through the pool's and the director's decisions. Its pods are a model of their
// own: they read one prompt at a time, which holds up their other requests, and slow down with their batch and context.

// hardware describes all pods of a fleet.
type hardware struct {
	slots      int
	step       float64 // seconds to generate a token alone
	read       float64 // tokens read in one step
	crowd      float64 // what each further choice in the batch adds to a step
	speculates bool
}

// app is a group of users who send like requests, each one after another.
type app struct {
	users          int
	region         int
	pod            core.PodID // its only pod, as with affinity; empty for any
	from, until    float64    // in steps
	think          float64    // steps between two requests of a user
	prompt, output float64    // median tokens
	hidden         float64    // median tokens of reasoning that are counted, but not sent
	choices        int
	image          float64 // steps to fetch and encode it
	accepted       float64 // tokens that a step yields
	reader         float64 // steps that the user takes to read a token
	streams        bool
}

// fleetSteps is the length of a run, in the steps of its pods.
const fleetSteps = 6000

func between(rng *rand.Rand, least, most float64) float64 {
	return least * math.Pow(most/least, rng.Float64())
}

func generateHardware(rng *rand.Rand) hardware {
	return hardware{
		slots: []int{1, 4, 16, 64}[rng.IntN(4)], step: between(rng, 0.005, 0.04), read: between(rng, 10, 300),
		crowd: between(rng, 0.005, 0.17), speculates: rng.IntN(3) == 0,
	}
}

func generateApp(rng *rand.Rand, h hardware) app {
	oneIn := func(n int, value float64) float64 { return value * float64(1-min(1, rng.IntN(n))) }
	a := app{
		users: 1 + rng.IntN(min(2*h.slots, 8)), from: oneIn(2, rng.Float64()*fleetSteps/2), until: fleetSteps, think: between(rng, 5, 300),
		prompt: between(rng, 20, 1000) + oneIn(4, between(rng, 3000, 60_000)), output: between(rng, 10, 300), hidden: oneIn(4, between(rng, 30, 1000)),
		choices: 1 + int(oneIn(4, between(rng, 1, 16))), image: oneIn(4, between(rng, 10, 500)), accepted: 1,
		reader: oneIn(5, between(rng, 1, 20)), streams: rng.IntN(2) == 0,
	}
	a.until -= oneIn(3, rng.Float64()*fleetSteps/2)
	if h.speculates {
		a.accepted = between(rng, 1.5, 3)
	}
	return a
}

type phase int

const (
	thinking phase = iota
	fetching
	reading
	reasoning
	writing
	draining
)

// user is one of an app's users, with the state of the current request.
type user struct {
	*app
	key   string
	phase phase
	left  float64 // steps of work in this phase
	rate  float64 // at which left falls

	lease                  *pool.Lease
	pod                    *gpu
	began, first, written  float64
	prompt, hidden, output int
	longest                float64 // the tokens of the longest choice
}

type gpu struct {
	slower  float64
	batch   int
	reading *user // the earliest of those whose prompts wait
}

// fleet runs apps on regions of equal pods.
type fleet struct {
	hardware
	rng     *rand.Rand
	regions []*pool.Pool
	gpus    map[core.PodID]*gpu
	users   []*user
	now     float64 // in steps
	speeds  [][2]core.Speed
}

func newFleet(rng *rand.Rand, h hardware, regions []string, apps []app) *fleet {
	f := &fleet{hardware: h, rng: rng, gpus: map[core.PodID]*gpu{}, speeds: make([][2]core.Speed, len(regions))}
	for _, ids := range regions {
		text := ""
		for _, id := range ids {
			f.gpus[core.PodID(id)] = &gpu{slower: 1}
			text += fmt.Sprintf("%c=llama:%d ", id, h.slots)
		}
		f.regions = append(f.regions, ready(text))
	}
	keys := 1 + rng.IntN(2)*len(apps) // all apps share a key, or each has its own
	for i := range apps {
		for range apps[i].users {
			f.users = append(f.users, &user{app: &apps[i], key: fmt.Sprint("key", i%keys), left: apps[i].from + rng.Float64()*apps[i].think})
		}
	}
	return f
}

func (f *fleet) duration(steps float64) time.Duration {
	return time.Duration(steps * f.step * float64(time.Second))
}

func (f *fleet) time() time.Time { return at(time.Second + f.duration(f.now)) }

// advance moves to the next end of a user's phase.
func (f *fleet) advance() {
	for _, g := range f.gpus {
		g.batch, g.reading = 0, nil
	}
	for _, u := range f.users {
		if u.phase == reasoning || u.phase == writing {
			u.pod.batch += u.choices
		} else if u.phase == reading && (u.pod.reading == nil || u.began < u.pod.reading.began) {
			u.pod.reading = u
		}
	}
	var next *user
	passed := math.Inf(1)
	for _, u := range f.users {
		if u.rate = f.rateOf(u); u.left < passed*u.rate {
			next, passed = u, u.left/u.rate
		}
	}
	for _, u := range f.users {
		u.left = max(0, u.left-passed*u.rate)
	}
	f.now += passed
	f.endPhase(next)
}

func (f *fleet) rateOf(u *user) float64 {
	switch g := u.pod; {
	case u.phase == reading && g.reading == u:
		return 1 / g.slower
	case u.phase == reading:
		return 0
	case u.phase == reasoning || u.phase == writing:
		batch := float64(min(g.batch, f.slots))
		rate := batch / float64(g.batch) / g.slower / (1 + f.crowd*(batch-1)) / (1 + float64(u.prompt)/120_000)
		if g.reading != nil {
			rate /= 5
		}
		return rate
	default:
		return 1
	}
}

func (f *fleet) endPhase(u *user) {
	switch u.phase++; u.phase {
	case fetching:
		f.send(u)
	case reading:
		u.left = 1 + float64(u.prompt)/f.read*(1+float64(u.prompt)/50_000)
	case reasoning:
		u.left = float64(u.hidden) / u.accepted
	case writing:
		if u.first, u.left = f.now, u.longest/u.accepted; u.streams {
			u.lease.RecordFirstToken(f.time(), f.duration(f.now-u.began), 4*u.prompt)
		}
	case draining:
		if u.written, u.left = f.now, 0; u.streams {
			u.left = max(0, u.longest*u.reader-(f.now-u.first))
		}
	default:
		f.finish(u)
	}
}

func (f *fleet) send(u *user) {
	vary := func(median float64) float64 { return math.Ceil(median * math.Exp(0.5*f.rng.NormFloat64())) }
	u.prompt, u.hidden, u.output, u.longest = int(vary(u.app.prompt)), int(vary(u.app.hidden)), 0, 0
	for range u.choices {
		tokens := vary(u.app.output)
		u.output, u.longest = u.output+int(tokens), max(u.longest, tokens)
	}
	req := core.Query{Request: core.Request{
		Model: "llama", Key: u.key, Replayable: true, Streams: u.streams, PromptBytes: 4 * u.prompt, ExtraChoices: u.choices - 1, HasMedia: u.image > 0,
	}}
	if u.app.pod != "" {
		req.Pods = []core.PodID{u.app.pod}
	}
	if u.lease = nil; f.now < u.until {
		u.lease, _ = f.regions[u.region].Claim(f.time(), req)
	}
	if u.lease == nil {
		u.phase, u.left = thinking, between(f.rng, 50, 500)
		return
	}
	u.pod, u.began, u.left = f.gpus[u.lease.Pod().ID], f.now, u.image*between(f.rng, 0.5, 2)
}

func (f *fleet) finish(u *user) {
	out := core.Outcome{
		End: core.EndServed, Took: f.duration(f.now - u.began), Parts: u.streams, Prompt: 4 * u.prompt,
		PromptTokens: u.prompt, OutputTokens: u.output + u.choices*u.hidden, Blocked: f.duration(f.now - u.written),
	}
	if out.TTFT = out.Took; u.streams {
		out.TTFT, out.Events = f.duration(u.first-u.began), int(math.Ceil(float64(u.output)/u.accepted))
	}
	u.lease.Done(f.time(), out)
	u.phase, u.left = thinking, u.think*between(f.rng, 0.5, 2)
}

// runUntil runs the fleet until something is called slow, and returns its name. The result is empty if nothing is by the given step.
func (f *fleet) runUntil(end float64) string {
	for checked := f.now; f.now < end; f.advance() {
		if f.duration(f.now-checked) < time.Second {
			continue
		}
		checked = f.now
		if slow := cmp.Or(f.slowPods(), f.slowRegion()); slow != "" {
			return slow
		}
	}
	return ""
}

func (f *fleet) slowPods() (ids string) {
	for _, p := range f.regions {
		ids += p.SlowPods()
	}
	return ids
}

// sameDistance is the latency of a world in which all regions are equally far.
type sameDistance struct{}

func (sameDistance) RTT(core.Cell, core.RegionID, core.Location) (core.Micros, core.Permille) {
	return 10_000, core.Whole
}
func (sameDistance) Rows([]core.Cell, []core.RegionID, []core.Location) [][]core.Micros { return nil }
func (sameDistance) Bounds() [][]core.Micros                                            { return nil }

// slowRegion returns a region to which a director's plan adds a slowdown, if a published speed has changed.
func (f *fleet) slowRegion() string {
	if len(f.regions) == 1 {
		return ""
	}
	var reports []core.Report
	before := slices.Clone(f.speeds)
	for i, p := range f.regions {
		id, models := core.RegionID(fmt.Sprint("region", i)), p.Models(f.time(), nil)
		f.speeds[i] = [...]core.Speed{models[0].Speed, models[0].StartSpeed}
		reports = append(reports, core.Report{Heard: f.time(), Status: &core.Status{
			Agent: core.AgentID(id + "/a"), Region: id, Epoch: 1, Version: 1, Models: models,
			Endpoints: []core.Endpoint{{Scheme: "http", Host: string(id) + ".test", Port: 80, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
		}})
	}
	if slices.Equal(before, f.speeds) {
		return ""
	}
	in := director.Inputs{Snapshot: core.NewSnapshot(reports), Latency: sameDistance{}, Cells: []core.Cell{{ID: core.UnknownCell}}, TTL: time.Second}
	in.Verdicts = director.Judge(in, f.time())
	table, _ := director.Plan(in, f.time())
	for _, r := range reports {
		if table.Supply(r.Status.Region, "llama").Slowdown > 0 {
			return string(r.Status.Region)
		}
	}
	return ""
}

func TestEqualPodsAndRegionsAreNeverSlow(t *testing.T) {
	seeds := []uint64{
		501,        // first tokens follow hidden reasoning, and no stream has ended yet
		641,        // unfinished calls with long prompts seem fast
		1715, 6444, // streams overtake long prompts with images, which then hold them up
		2137, // streams wait for the prompts of calls
	}
	for seed := range uint64(500) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 1))
		h, regions := generateHardware(rng), []string{"ab", "cde", "f"}[:2+rng.IntN(2)]
		apps := make([]app, len(regions)+rng.IntN(5))
		for i := range apps {
			a := generateApp(rng, h)
			if a.region = i % len(regions); rng.IntN(3) > 0 {
				ids := regions[a.region]
				a.pod = core.PodID(ids[rng.IntN(len(ids))])
			}
			apps[i] = a
		}
		f := newFleet(rng, h, regions, apps)
		if slow := f.runUntil(fleetSteps); slow != "" {
			t.Errorf("seed %d: %s is called slow after %.0f steps\n%+v\n%+v\n%v", seed, slow, f.now, h, apps, f.speeds)
		}
	}
}

// measurableApps returns a mixture in which some requests show a speed; see TestSampleLeavesOutWhatIsNotSpeed. It limits the
// prompts, since a pod that does little but read those of others cannot be judged.
func measurableApps(rng *rand.Rand, h hardware) []app {
	apps := make([]app, 1+rng.IntN(4))
	for i := range apps {
		a := generateApp(rng, h)
		a.from, a.until, a.prompt = 0, math.Inf(1), min(a.prompt, 30*h.read)
		apps[i] = a
	}
	apps[0].image, apps[0].reader, apps[0].choices = 0, 0, 1
	return apps
}

func TestSlowPodIsFoundInMixedTraffic(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 2))
		h := generateHardware(rng)
		apps := measurableApps(rng, h)
		f := newFleet(rng, h, []string{"abc"}, apps)
		f.gpus["b"].slower = 3
		if slow := f.runUntil(20 * fleetSteps); slow != "b" {
			t.Errorf("seed %d: %q is called slow after %.0f steps\n%+v\n%+v", seed, slow, f.now, h, apps)
		}
	}
}

// withSlowRegion returns two regions that have the same apps, of which the second is slower by a factor.
func withSlowRegion(seed uint64, factor float64) (*fleet, []app) {
	rng := rand.New(rand.NewPCG(seed, 3))
	h := generateHardware(rng)
	apps := measurableApps(rng, h)
	for i := range apps {
		apps[i].users, apps[i].choices = min(apps[i].users, 2), min(apps[i].choices, max(1, h.slots/8)) // the pod has room
		there := apps[i]
		there.region = 1
		apps = append(apps, there)
	}
	f := newFleet(rng, h, []string{"a", "b"}, apps)
	f.gpus["b"].slower = factor
	return f, apps
}

func TestSlowRegionIsFoundInMixedTraffic(t *testing.T) {
	for seed := range uint64(50) {
		f, apps := withSlowRegion(seed, 6)
		if slow := f.runUntil(20 * fleetSteps); slow != "region1" {
			t.Errorf("seed %d: %q is called slow after %.0f steps\n%+v\n%+v", seed, slow, f.now, f.hardware, apps)
		}
	}
}

// Directors ignore a slowdown that costs a request little, but gateways must still see it in the region's speed.
func TestRegionThreeTimesSlowerIsFound(t *testing.T) {
	for seed := range uint64(50) {
		f, apps := withSlowRegion(seed, 3)
		slow := f.runUntil(20 * fleetSteps)
		if proven := f.speeds[1][0].Slowdown(f.speeds[0][0]); slow != "region1" && proven < 1.5 {
			t.Errorf("seed %d: %q is called slow, and the speeds prove a factor of %.2f\n%+v\n%+v", seed, slow, proven, f.hardware, apps)
		}
	}
}

// Each kind of traffic joins the chats on one pod, and is all that a second region serves.
func TestNoKindOfTrafficIsASlowdown(t *testing.T) {
	gpu, mac := hardware{slots: 32, step: 0.02, read: 200}, hardware{slots: 1, step: 0.022, read: 11}
	for name, c := range map[string]struct {
		hardware
		change func(*app)
	}{
		"documents on a Mac":   {mac, func(a *app) { a.prompt = 5000 }},
		"eight choices":        {gpu, func(a *app) { a.choices = 8 }},
		"images":               {gpu, func(a *app) { a.image = 300 }},
		"hidden reasoning":     {gpu, func(a *app) { a.hidden = 500 }},
		"speculative decoding": {gpu, func(a *app) { a.accepted = 2 }},
		"slow readers":         {gpu, func(a *app) { a.reader = 10 }},
	} {
		for _, streams := range []bool{true, false} {
			chats := app{users: 2, until: fleetSteps, think: 100, prompt: 60, output: 60, choices: 1, accepted: 1, streams: streams}
			onPod := chats
			c.change(&onPod)
			inRegion := onPod
			onPod.pod, onPod.from, inRegion.region = "a", fleetSteps/6, 1
			f := newFleet(rand.New(rand.NewPCG(1, 4)), c.hardware, []string{"ab", "cd"}, []app{chats, onPod, inRegion})
			if slow := f.runUntil(fleetSteps); slow != "" {
				t.Errorf("%s, streams %t: %s is called slow", name, streams, slow)
			}
		}
	}
}
