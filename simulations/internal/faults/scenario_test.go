package faults

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// pairsPerSeed is the number of pairs that one seed draws.
const pairsPerSeed = 8

// scenario is one run on a fleet of its own.
type scenario struct {
	faults []fault
	load   load
	// unlisted leaves the models that a region has no pods for out of its agents' configuration.
	unlisted bool
}

func (s scenario) name() string {
	if s.unlisted {
		return "unlisted-model@" + s.load.name
	}
	var names []string
	for _, f := range s.faults {
		names = append(names, f.name)
	}
	return strings.Join(names, ",") + "@" + s.load.name
}

func (s scenario) stallsPods() bool {
	return slices.ContainsFunc(s.faults, func(f fault) bool { return strings.HasPrefix(f.name, "stall-") && f.hosts[0] != provider })
}

// newRandom returns a source that depends only on the seed and a name, so that a filter changes no scenario.
func newRandom(seed uint64, name string) *rand.Rand {
	hash := fnv.New64a()
	_, _ = fmt.Fprint(hash, name) // never fails
	return rand.New(rand.NewPCG(seed, hash.Sum64()))
}

// scenarios returns one run without a fault, every fault alone, and the seed's pairs. Unless bothLoads is set, a fault
// meets the low load under one seed and the high load under the next.
func scenarios(seed uint64, bothLoads bool) []scenario {
	loads := []load{lowLoad, highLoad}
	singles := []scenario{{load: lowLoad, unlisted: true}}
	var pairs []scenario
	for i, first := range catalog {
		for turn, l := range loads {
			if bothLoads || (seed+uint64(i+turn))%2 == 0 {
				singles = append(singles, scenario{faults: []fault{first}, load: l})
			}
		}
		for _, second := range catalog[:i] {
			if !first.sharesHostWith(second) {
				pairs = append(pairs, scenario{faults: []fault{first, second}})
			}
		}
	}
	newRandom(seed, "pairs").Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
	for i := range pairsPerSeed {
		pairs[i].load = loads[i%len(loads)]
	}
	return append(singles, pairs[:pairsPerSeed]...)
}

func (f fault) sharesHostWith(other fault) bool {
	return len(without(f.hosts, other.hosts...)) < len(f.hosts)
}

func TestScenariosFollowTheSeed(t *testing.T) {
	names := func(seed uint64) (all []string) {
		for _, s := range scenarios(seed, false) {
			all = append(all, s.name())
		}
		return all
	}
	if !slices.Equal(names(1), names(1)) || slices.Equal(names(1), names(2)) {
		t.Error("the same seed must give the same scenarios, and another seed others")
	}
	twoSeeds := slices.Concat(names(1), names(2))
	for _, s := range scenarios(1, true) {
		if !slices.Contains(twoSeeds, s.name()) {
			t.Errorf("two consecutive seeds leave out %s", s.name())
		}
	}
}

// Capacity decides which requests must be served, so too little of it would excuse failures.
func TestCapacityFollowsDamage(t *testing.T) {
	var d damage
	d.lose("paris-1", "virginia-a")
	d.cut("frankfurt-a", "paris-a")
	d.cut("paris-b", "paris-2")
	got := map[string]int{}
	for _, c := range d.capacity() {
		if c.Model == "llama" {
			got[c.Entry] += c.Slots
		}
	}
	inFrankfurt := len(frankfurt.pods) * frankfurt.slots
	for entry, want := range map[string]int{"paris-a": 2 * paris.slots, "paris-b": paris.slots + inFrankfurt, viaConnect: 2*paris.slots + inFrankfurt} {
		if got[entry] != want {
			t.Errorf("%s reaches %d slots, want %d", entry, got[entry], want)
		}
	}
}
