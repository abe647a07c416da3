package engine

import (
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/members"
)

// Where the regions and directors are of the fleets that are held side by side.
var (
	fleetRegions   = []string{"aws/eu-west-1", "aws/us-east-1", "aws/ap-northeast-1", "aws/sa-east-1"}
	fleetDirectors = []string{"aws/eu-central-1", "aws/ap-southeast-1"}
)

// gossiping is a fleet whose gossip can be watched: the one of drills, or real members.
type gossipFleet struct {
	pass func(time.Duration)
	lose func(regions.Permille)
	// cut cuts the first director off from the first region.
	cut func()
	// drain has a region drain, or stop that.
	drain func(region int, on bool)
	// age is how old a director's status of a region is, and whether that drains.
	age func(director, region int) (time.Duration, bool)
	// agentAge is how old an agent's status of another region is.
	agentAge func(agent, region int) time.Duration
}

// modelled is the gossip of drills.
func modelled(t *testing.T) gossipFleet {
	text := "for: 1h\nworld:\n  directors:\n"
	for i, at := range fleetDirectors {
		text += fmt.Sprintf("    - {name: ns%d, at: %s}\n", i+1, at)
	}
	text += "  regions:\n"
	for i, at := range fleetRegions {
		text += fmt.Sprintf("    - {name: r%d, at: %s, models: [{name: llama, pods: 1, slots: 4}]}\n", i, at)
	}
	w, err := newWorld(parse(t, text+"load: [{model: llama, fill: 0.01}]\n"), &Rhumb{})
	if err != nil {
		t.Fatal(err)
	}
	w.gossipOnly = true
	w.begin()
	return gossipFleet{
		pass: func(d time.Duration) { w.clock.Run(w.clock.Now() + d) },
		lose: func(p regions.Permille) {
			for i := range w.net.Weather {
				w.net.Weather[i].Loss = share(p)
			}
		},
		cut: func() { w.net.Cut(network.Director(0), network.Region(0), true) },
		drain: func(region int, on bool) {
			by := -1
			if on {
				by = 1
			}
			w.regions[region].drain(by)
		},
		age: func(director, region int) (time.Duration, bool) {
			r := w.directors[director].reports[w.regions[region].agents[0].id]
			return r.Age(w.clock.Time()), r.Status != nil && r.Status.Draining
		},
		agentAge: func(agent, region int) time.Duration {
			for _, r := range w.regions[agent].agents[0].view.Reports {
				if r.Status.Region == w.regions[region].spec.Name {
					return r.Age(w.clock.Time())
				}
			}
			return time.Hour
		},
	}
}

// realOnes are members on a network in memory.
func realGossip(w *members.Fleet) gossipFleet {
	return gossipFleet{
		pass: members.Pass, lose: w.Net.Loss,
		cut: func() {
			a, b := w.Directors[0].Addrs()[0], w.Agents[0].Addrs()[0]
			w.Net.Cut(func(x, y netip.AddrPort) bool { return x == a && y == b || x == b && y == a })
		},
		drain: func(region int, on bool) { w.Agents[region].Drain(on) },
		age: func(director, region int) (time.Duration, bool) {
			have := w.Directors[director].Of(w.Agents[region])
			return have.Age(time.Now()), have.Status != nil && have.Status.Draining
		},
		agentAge: func(agent, region int) time.Duration { return w.Agents[agent].Of(w.Agents[region]).Age(time.Now()) },
	}
}

// figures are what is measured, by what it is.
type figures map[string]time.Duration

// add adds a median and a 99th percentile.
func (f figures) add(what string, all []time.Duration) {
	slices.Sort(all)
	f[what+", median"], f[what+", p99"] = all[len(all)/2], all[len(all)*99/100]
}

// look looks at something again and again.
func sampleRepeatedly(g gossipFleet, over time.Duration, ages func() []time.Duration) (all []time.Duration) {
	const each = 210 * time.Millisecond // at other moments of each heartbeat
	for range over / each {
		g.pass(each)
		all = append(all, ages()...)
	}
	return all
}

// changes has a region drain, and stop that, and measures until a director knows.
func changes(g gossipFleet, director, region, times int) (all []time.Duration) {
	for k := range times {
		on := k%2 == 0
		g.pass(2*time.Second + time.Duration(k)*37*time.Millisecond)
		g.drain(region, on)
		took := time.Duration(0)
		for _, has := g.age(director, region); has != on; _, has = g.age(director, region) {
			const step = 10 * time.Millisecond
			g.pass(step)
			took += step
		}
		all = append(all, took)
	}
	return all
}

// measure looks at all of a fleet's gossip that matters to drills, for minutes of some
// seconds.
func measure(g gossipFleet, minute time.Duration, losses ...regions.Permille) figures {
	out := figures{}
	g.pass(20 * time.Second)
	for _, loss := range losses {
		g.lose(loss)
		out.add(fmt.Sprintf("direct, %d %% lost", loss/10), sampleRepeatedly(g, minute, func() (all []time.Duration) {
			for d := range fleetDirectors {
				for r := range fleetRegions {
					age, _ := g.age(d, r)
					all = append(all, age)
				}
			}
			return all
		}))
	}
	g.lose(0)
	out.add("direct, a change", changes(g, 1, 0, 6))
	out.add("passed on, to other regions", sampleRepeatedly(g, minute, func() (all []time.Duration) {
		for r := 1; r < len(fleetRegions); r++ {
			all = append(all, g.agentAge(r, 0), g.agentAge(0, r))
		}
		return all
	}))
	g.cut()
	out.add("passed on, a change", changes(g, 0, 0, 10))
	if *whole {
		out.add("passed on, past a cut", sampleRepeatedly(g, 2*minute, func() []time.Duration { age, _ := g.age(0, 0); return []time.Duration{age} }))
	}
	return out
}

var whole = flag.Bool("whole", false, "hold the model of gossip against real members for long")

// TestGossipIsAsReal holds what drills take for gossip against real members in virtual time.
// What agents send directly must be as old, and take as long, as there within a third; what
// others pass on, of which nobody knows by whom it comes, within a factor of 2.5. With -whole
// that holds for the 99th percentile of the former too; the rare cases of all else are shown
// only, since they are of members that were missed by chance.
func TestGossipIsAsReal(t *testing.T) {
	// What is passed on is ten seconds old before it is said again: six of these, or chance decides.
	minute, losses := time.Minute, []regions.Permille{100}
	if *whole {
		minute, losses = 5*time.Minute, []regions.Permille{0, 100, 300}
	}
	model := measure(modelled(t), minute, losses...)
	members.Run(t, members.Options{Regions: fleetRegions, Agents: len(fleetRegions), Directors: fleetDirectors, Seed: 1}, func(w *members.Fleet) {
		w.Settle()
		have := measure(realGossip(w), minute, losses...)
		for _, what := range sorted(have) {
			a, b, most := have[what], model[what], 1.33
			if strings.HasPrefix(what, "passed on") {
				most = 2.5
			}
			t.Logf("%-36s real %5.2f s, model %5.2f s", what, a.Seconds(), b.Seconds())
			held := strings.HasSuffix(what, "median") || *whole && strings.HasSuffix(what, "lost, p99")
			if held && float64(max(a, b)) > most*float64(min(a, b)) {
				t.Errorf("%s: the model is %v, real members %v", what, b, a)
			}
		}
	})
}
