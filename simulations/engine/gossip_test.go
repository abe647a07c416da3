package engine

import (
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
	"github.com/rhumb-lb/rhumb/simulations/internal/members"
)

// Locations used by both the modelled and the real fleet.
var (
	fleetRegions   = []string{"aws/eu-west-1", "aws/us-east-1", "aws/ap-northeast-1", "aws/sa-east-1"}
	fleetDirectors = []string{"aws/eu-central-1", "aws/ap-southeast-1"}
)

// gossipFleet abstracts over the engine's gossip model and real gossip members.
type gossipFleet struct {
	pass func(time.Duration)
	lose func(core.Permille)
	// cut cuts the first director off from the first region.
	cut func()
	// drain sets a region's draining flag.
	drain func(region int, on bool)
	// age returns the age and draining flag of a director's status for a region.
	age func(director, region int) (time.Duration, bool)
	// agentAge is how old an agent's status of another region is.
	agentAge func(agent, region int) time.Duration
}

// modelled is the engine's gossip model.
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
		lose: func(p core.Permille) {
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

// realGossip runs real members on an in-memory network.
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

// figures holds measurements by name.
type figures map[string]time.Duration

// add adds a median and a 99th percentile.
func (f figures) add(what string, all []time.Duration) {
	slices.Sort(all)
	f[what+", median"], f[what+", p99"] = all[len(all)/2], all[len(all)*99/100]
}

// sampleRepeatedly takes a measurement at regular intervals.
func sampleRepeatedly(g gossipFleet, over time.Duration, ages func() []time.Duration) (all []time.Duration) {
	const each = 210 * time.Millisecond // out of phase with the heartbeat
	for range over / each {
		g.pass(each)
		all = append(all, ages()...)
	}
	return all
}

// changes toggles a region's drain and measures the time until a director sees it.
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

// measure collects the gossip delays that affect drills.
func measure(g gossipFleet, minute time.Duration, losses ...core.Permille) figures {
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

var whole = flag.Bool("whole", false, "run the long comparison of the gossip model with real members")

// TestGossipIsAsReal compares the engine's gossip model with real members in virtual time.
// Direct statuses must match in age and delay within a third, and relayed ones within a factor
// of 2.5. With -whole, the p99 of direct statuses is checked too. Other tails depend on random
// peer selection and are only printed.
func TestGossipIsAsReal(t *testing.T) {
	// Relayed statuses refresh every ten seconds. Fewer than six periods would be too noisy.
	minute, losses := time.Minute, []core.Permille{100}
	if *whole {
		minute, losses = 5*time.Minute, []core.Permille{0, 100, 300}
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
