package members_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/internal/members"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(gossiptest.Patient{M: m}) }

var (
	whole  = flag.Bool("whole", false, "measure fleets of up to 200 members, for minutes")
	matrix = flag.String("matrix", "", "a file of measured round trips between cloud regions; without it they are estimated")
)

// world has twenty regions on six continents and four directors.
var (
	world = []string{
		"azure/westeurope", "azure/northeurope", "azure/uksouth", "azure/francecentral", "azure/germanywestcentral", "azure/swedencentral",
		"azure/eastus", "azure/centralus", "azure/southcentralus", "azure/westus2", "azure/canadacentral", "azure/brazilsouth",
		"azure/southafricanorth", "azure/uaenorth", "azure/centralindia", "azure/southeastasia", "azure/eastasia", "azure/japaneast",
		"azure/koreacentral", "azure/australiaeast",
	}
	nameServers = []string{"azure/westeurope", "azure/eastus", "azure/southeastasia", "azure/japaneast"}
)

// fleetOf returns the options for a fleet of the given size.
func fleetOf(size int) members.Options {
	return members.Options{Regions: world, Agents: size - len(nameServers), Directors: nameServers, Matrix: *matrix, Seed: 1}
}

// quantiles returns the median, p99 and maximum.
type quantiles [3]time.Duration

func quantilesOf(all []time.Duration) quantiles {
	slices.Sort(all)
	return quantiles{all[len(all)/2], all[len(all)*99/100], all[len(all)-1]}
}

func (q quantiles) String() string {
	return fmt.Sprintf("%.2f | %.2f | %.2f", q[0].Seconds(), q[1].Seconds(), q[2].Seconds())
}

// statusAges samples the time since publication of the statuses that directors hold.
func statusAges(w *members.Fleet, over time.Duration) (out []time.Duration) {
	for began := time.Now(); time.Since(began) < over; {
		members.Pass(rand.N(500 * time.Millisecond))
		now := time.Now()
		for _, d := range w.Directors {
			for _, r := range d.Snapshot().Reports {
				out = append(out, now.Sub(w.Said(r.Status)))
			}
		}
	}
	return out
}

// propagationTimes toggles each agent's drain in turn and measures the time until each director sees it.
func propagationTimes(w *members.Fleet, drain bool) (out []time.Duration) {
	type change struct {
		agent, director *members.Member
		at              time.Time
	}
	var open []change
	const pollEvery, each = 10 * time.Millisecond, 5 // polling interval, and polls between changes
	for polls := 0; polls < each*len(w.Agents) || len(open) > 0; polls++ {
		if i := polls / each; polls%each == 0 && i < len(w.Agents) {
			for _, d := range w.Directors {
				open = append(open, change{w.Agents[i], d, time.Now()})
			}
			w.Agents[i].Drain(drain)
		}
		members.Pass(pollEvery)
		open = slices.DeleteFunc(open, func(c change) bool {
			known := c.director.Of(c.agent).Status.Draining == drain
			if known {
				out = append(out, time.Since(c.at))
			}
			return known
		})
	}
	return out
}

// peakBandwidth returns the busiest member's bytes per second while f runs, in packets and in streams.
func peakBandwidth(all []*members.Member, f func()) (packets, streams float64) {
	type sent struct{ packets, streams int64 }
	before, began := make([]sent, len(all)), time.Now()
	for i, m := range all {
		before[i] = sent{m.Place.Sent(), m.Place.Written()}
	}
	f()
	over := time.Since(began).Seconds()
	for i, m := range all {
		packets = max(packets, float64(m.Place.Sent()-before[i].packets)/over)
		streams = max(streams, float64(m.Place.Written()-before[i].streams)/over)
	}
	return packets, streams
}

// bandwidthLimit is an agent's maximum steady-state packet bytes per second: four 1,200-byte gossip
// packets every 100 ms, plus two such status packets to each director and each other agent in
// its region.
func bandwidthLimit(size int) float64 {
	peers := (size-len(nameServers)+len(world)-1)/len(world) - 1
	return 4*1200*10 + 2*1200*float64(len(nameServers)+peers)
}

// bounds limits the status age and change propagation time at directors.
type bounds struct{ age, change time.Duration }

var (
	// lossy is the p99 bound with 10% packet loss.
	lossy = bounds{1200 * time.Millisecond, 600 * time.Millisecond}
	// lossless is the hard bound without loss: a 500 ms heartbeat, 50 ms minimum spacing, 200 ms
	// on the longest path and 10 ms of polling.
	lossless = bounds{750 * time.Millisecond, 260 * time.Millisecond}
)

// TestScale checks the bounds on a small fleet and, with -whole, on large lossy ones. It prints
// rows for simulations/MEASUREMENTS.md.
func TestScale(t *testing.T) {
	sizes, losses, over, rounds := []int{12}, []core.Permille{0}, time.Minute, 24
	if *whole {
		sizes, losses, over, rounds = []int{20, 100, 200}, []core.Permille{0, 100, 300}, 40*time.Minute, 160
	}
	for _, size := range sizes {
		members.Run(t, fleetOf(size), func(w *members.Fleet) {
			w.Settle()
			if *whole {
				members.Pass(20 * time.Second) // let the initial state syncs finish
			}
			for _, loss := range losses {
				w.Net.Loss(loss)
				members.Pass(2 * time.Second)
				var old, took []time.Duration
				packets, streams := peakBandwidth(slices.Concat(w.Directors, w.Agents), func() { old = statusAges(w, over/time.Duration(size)) })
				for k := range max(2, rounds/size) {
					took = append(took, propagationTimes(w, k%2 == 0)...)
				}
				age, change := quantilesOf(old), quantilesOf(took)
				t.Logf("| %d | %d %% | %v | %v | %.1f | %.1f | %.1f |", size, loss/10, age, change, packets/1000, bandwidthLimit(size)/1000, streams/1000)
				if loss == 0 && (age[2] > lossless.age || change[2] > lossless.change) || loss == 100 && (age[1] > lossy.age || change[1] > lossy.change) {
					t.Errorf("%d members with %d %% loss: statuses are too old at directors, or changes too late", size, loss/10)
				}
			}
		})
	}
}
