package onepool

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// The times of a generated fleet. Changes begin between firstChange and lastChange.
const (
	fleetWarm   = 60 * time.Second
	firstChange = 150 * time.Second
	lastChange  = 240 * time.Second
	fleetFor    = 7 * time.Minute
)

var sites = []simulations.Region{
	{Name: "virginia", At: "aws/us-east-1"}, {Name: "oregon", At: "aws/us-west-2"}, {Name: "dublin", At: "aws/eu-west-1"},
	{Name: "frankfurt", At: "aws/eu-central-1"}, {Name: "tokyo", At: "aws/ap-northeast-1"}, {Name: "mumbai", At: "aws/ap-south-1"},
}

// podSpeed is that of a generated fleet's fastest pods, and podSlots is the size of their batch.
var podSpeed = simulations.Speed{
	First: 50 * time.Millisecond, Prompt: 10 * time.Microsecond, FirstCrowd: 0.06, Token: 10 * time.Millisecond, Crowd: 1200 * time.Microsecond,
}

const podSlots = 16

// kindOf names the kind of users that a generated load stands for.
func kindOf(load *simulations.Load) string {
	switch {
	case load.Streams == 0:
		return "calls"
	case load.Shared.Turns > 0:
		return "agents"
	default:
		return "chats"
	}
}

type generator struct {
	*rand.Rand
	drill    *simulations.Drill
	hardware gpu.Hardware
}

// fastestReading is how many times faster than it generates the best hardware reads a prompt.
const fastestReading = 300

// generateHardware returns a GPU that reads 10 to 300 times as fast as it generates. The upper ends of its other ranges were
// measured with llama.cpp on an H200.
func generateHardware(seed uint64) gpu.Hardware {
	g := generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	percent := func(of time.Duration, low, high float64) time.Duration {
		return time.Duration(float64(of) * g.between(low, high) / 100)
	}
	h := gpu.Hardware{Step: podSpeed.Token}
	h.Read = time.Duration(float64(h.Step) / g.between(10, fastestReading))
	h.Sequence = percent(h.Step, 0.5, 17)
	h.Context = percent(h.Step, 15, 55) / 65_000
	h.HundredBefore = percent(h.Read, 0.1, 0.4)
	h.Name = fmt.Sprintf("a step takes %v, and %v more for each stream; a prompt's token takes %v", h.Step, h.Sequence, h.Read)
	return h
}

// generateFleet returns a fleet of two to four regions with unlike pods, links and demand, which change midway. Its
// load suits the hardware, or podSpeed if that is zero.
func generateFleet(seed uint64, hardware gpu.Hardware) simulations.Drill {
	g := generator{rand.New(rand.NewPCG(seed, 0)), simulations.DefaultDrill(), hardware}
	d := g.drill
	d.Name, d.Seed, d.Warm, d.For = fmt.Sprintf("fleet-%d", seed), seed, fleetWarm, fleetFor
	g.addRegions()
	g.addClients()
	g.addLinks()
	for range g.IntN(3) {
		g.addChange()
	}
	slices.SortStableFunc(d.Timeline, func(a, b simulations.Fault) int { return int(a.At - b.At) })
	g.addLoads()
	return *d
}

// between draws a number whose logarithm is uniform, and rounds it to tenths.
func (g generator) between(low, high float64) float64 {
	return math.Round(10*low*math.Pow(high/low, g.Float64())) / 10
}

func (g generator) addRegions() {
	w := &g.drill.World
	model := w.Regions[0].Models[0]
	model.Slots, model.Speed, model.Balance = podSlots, &podSpeed, "cache-aware"
	w.Regions = nil
	for _, site := range g.Perm(len(sites))[:2+g.IntN(3)] {
		r := sites[site]
		model.Pods = 2 + g.IntN(3)
		r.Agents, r.Models = 1, []simulations.Model{model}
		w.Regions = append(w.Regions, r)
		if g.IntN(3) == 0 {
			g.drill.Timeline = append(g.drill.Timeline, simulations.Fault{Do: simulations.Slow, Region: r.Name, By: g.between(1.2, 3)})
		}
	}
	w.Directors = []simulations.Director{{Name: "ns1", At: w.Regions[0].At}}
}

func (g generator) addClients() {
	c := &g.drill.Clients
	c.Places, c.Prefixes = nil, 400
	for _, r := range g.drill.World.Regions {
		c.Places = append(c.Places, simulations.Place{At: r.At, Weight: int64(10 * g.between(1, 5))})
	}
	c.SDK.Name, c.SDK.Reuse, c.SDK.Retries = "zone", 5*time.Second, 2
	c.Resolvers = []simulations.Resolver{{Share: core.Whole, ECS: true}}
	if g.IntN(4) == 0 {
		*g.drill = withOneServer(*g.drill)
	}
}

// addLinks limits each pair of regions, or else gives the whole fleet uplinks of one kind.
func (g generator) addLinks() {
	d := g.drill
	if g.IntN(4) == 0 {
		d.Timeline = append(d.Timeline, g.link("", ""))
		return
	}
	for i, a := range d.World.Regions {
		for _, b := range d.World.Regions[:i] {
			d.Timeline = append(d.Timeline, g.link(a.Name, b.Name))
		}
	}
}

// link draws a link of 5 to 1,000 Mbit/s. Half of the links lose up to 2% of their packets.
func (g generator) link(a, b core.RegionID) simulations.Fault {
	return simulations.Fault{
		Do: simulations.Link, Region: a, To: string(b), Mbit: g.between(5, 1000), Loss: core.Permille(g.IntN(2) * (1 + g.IntN(20))),
	}
}

// addChange gives one region's pods, or one link, another speed.
func (g generator) addChange() {
	all := g.drill.World.Regions
	order := g.Perm(len(all))
	change := g.link(all[order[0]].Name, all[order[1]].Name)
	if g.IntN(2) == 0 {
		change = simulations.Fault{Do: simulations.Slow, Region: change.Region, By: max(1, g.between(0.7, 6))}
	}
	change.At = (firstChange + time.Duration(g.Int64N(int64(lastChange-firstChange)))).Truncate(time.Second)
	g.drill.Timeline = append(g.drill.Timeline, change)
}

// addLoads adds one to three kinds of load, which together take 35 to 75% of what the fleet can serve when it is slowest.
func (g generator) addLoads() {
	d := g.drill
	base := d.Load[0]
	base.Fill, base.Answer = 0, simulations.Lengths{Median: 150, Sigma: 0.5}
	chats, agents, calls := base, base, base
	long := 1000.0 // scales the long prompts, which nobody sends to hardware that needs minutes for them
	if h := g.hardware; h.Step > 0 {
		long = math.Round(500 * float64(h.Step) / float64(h.Read) / fastestReading)
	}
	chats.Prompt = simulations.Lengths{Median: 500, Sigma: 0.7}
	agents.Prompt = simulations.Lengths{Median: 1500, Sigma: 0.5}
	agents.Shared = simulations.Shared{Prompts: 1 + g.IntN(8), Tokens: int(long) * int(g.between(10, 100)), Turns: 6}
	calls.Prompt, calls.Streams = simulations.Lengths{Median: long * g.between(1, 20), Sigma: 0.5}, 0
	d.Load = []simulations.Load{chats, agents, calls}
	g.Shuffle(len(d.Load), func(i, j int) { d.Load[i], d.Load[j] = d.Load[j], d.Load[i] })
	d.Load = d.Load[:min(3, 1+g.IntN(4))]
	slots := (0.35 + 0.4*g.Float64()) * podSlots * leastCapacity(d)
	seconds := 0.0
	for _, load := range d.Load {
		seconds += g.secondsInFullBatch(load)
	}
	for i := range d.Load {
		d.Load[i].Rate = math.Round(10*slots/seconds) / 10
	}
}

// secondsInFullBatch returns the mean time that a request takes on a full pod which has cached its shared prefix.
func (g generator) secondsInFullBatch(load simulations.Load) float64 {
	mean := func(l simulations.Lengths) float64 { return l.Median * math.Exp(l.Sigma*l.Sigma/2) }
	if h := g.hardware; h.Step > 0 {
		history := load.Shared.Tokens*min(1, load.Shared.Prompts) + int(float64(max(0, load.Shared.Turns-1))/2*(mean(load.Prompt)+mean(load.Answer)))
		prompt := int(mean(load.Prompt))
		step := h.Step + podSlots*h.ToGenerate(history+prompt)
		return podSlots*h.ToRead(prompt, history+prompt/2).Seconds() + mean(load.Answer)*step.Seconds()
	}
	first := (podSpeed.First.Seconds() + mean(load.Prompt)*podSpeed.Prompt.Seconds()) * (1 + (podSlots-1)*podSpeed.FirstCrowd)
	return first + mean(load.Answer)*(podSpeed.Token+(podSlots-1)*podSpeed.Crowd).Seconds()
}

// leastCapacity returns the number of fastest pods that the fleet equals when it is slowest.
func leastCapacity(d *simulations.Drill) float64 {
	least := math.Inf(1)
	for _, f := range d.Timeline {
		sum := 0.0
		for _, r := range d.World.Regions {
			sum += float64(r.Models[0].Pods) / slowdownAt(d, r.Name, f.At)
		}
		least = min(least, sum)
	}
	return least
}

// slowdownAt returns how many times slower than podSpeed a region's pods are at the given time.
func slowdownAt(d *simulations.Drill, region core.RegionID, at time.Duration) float64 {
	for _, f := range slices.Backward(d.Timeline) {
		if f.Do == simulations.Slow && f.Region == region && f.At <= at {
			return f.By
		}
	}
	return 1
}

// withOnePoolAt moves all pods to one region, where each keeps its speed and its changes of speed.
func withOnePoolAt(fleet simulations.Drill, at string) simulations.Drill {
	pool := withOnePool(fleet)
	site := &pool.World.Regions[0]
	site.At, pool.World.Directors[0].At, pool.Timeline = at, at, nil
	for _, f := range fleet.Timeline {
		if f.Do != simulations.Slow {
			continue
		}
		// A fault affects the first so many pods, so the last region's pods are set first.
		pods := site.Models[0].Pods
		for _, r := range slices.Backward(fleet.World.Regions) {
			pool.Timeline = append(pool.Timeline, simulations.Fault{At: f.At, Do: f.Do, Region: site.Name, Pods: pods, By: slowdownAt(&fleet, r.Name, f.At)})
			pods -= r.Models[0].Pods
		}
	}
	return pool
}
