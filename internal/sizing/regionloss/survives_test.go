package regionloss

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// region has pods that each complete 5 requests a second, and cache 500 tokens.
func region(name string, pods int) Region {
	n := float64(pods)
	return Region{Name: name, Pods: pods, Throughput: Amount{Known: 5 * n}, Slots: Amount{Known: 8 * n}, CacheTokens: Amount{Known: 500 * n}, ProvenCache: 500 * n}
}

func adapter(share float64, regions ...string) []requirements.Use {
	return []requirements.Use{{Name: "legal", What: "the adapter legal", Regions: regions, Share: share}}
}

func TestJudge(t *testing.T) {
	unproven := region("eu", 2)
	unproven.Throughput.Unproven = true
	capped := unproven
	capped.Throughput.Ceiling = 1.5
	unsized := region("eu", 2)
	unsized.CacheTokens = Amount{Unproven: true}
	unsized.ProvenCache = 0
	reported := region("eu", 4)
	reported.ProvenCache = 500
	for name, c := range map[string]struct {
		Case
		want   Outcome
		add    int
		reason string
	}{
		"just enough":              {Case{Rate: 18, Contexts: 1800, Running: 32}, Yes, 0, "without `us`, the pods of `m` can complete 20.0"},
		"too slow":                 {Case{Rate: 18.1}, No, 1, "a load of 18.1 needs 20.1"},
		"too few slots":            {Case{Running: 41}, No, 2, "can run 32 requests at once; the load needs at least 41"},
		"caches at 0.85":           {Case{Rate: 1, Contexts: 2550}, No, 2, "hold 2000 tokens; conversations of 2550"},
		"caches despite a guess":   {Case{Contexts: 2550, Guesses: []string{"no speed"}}, No, 2, "hold 2000"},
		"a cache of unknown size":  {Case{Contexts: 1000, Regions: []Region{unsized, region("ap", 2)}}, Unproven, 0, "pods in `eu` may carry more"},
		"no cache of known size":   {Case{Contexts: 1000, Regions: []Region{unsized}}, Unproven, 0, "have proven room for 0 tokens"},
		"and no conversations":     {Case{Rate: 1, Regions: []Region{unsized}}, Yes, 0, "can complete 10.0"},
		"within the proven room":   {Case{Contexts: 450, Regions: []Region{reported}}, Yes, 0, "have room"},
		"within a reported size":   {Case{Contexts: 1000, Regions: []Region{reported}}, Unproven, 0, "have proven room for 500 tokens"},
		"beyond a reported size":   {Case{Contexts: 2000, Regions: []Region{reported}}, No, 1, "hold 2000 tokens"},
		"unproven pods":            {Case{Rate: 50, Regions: []Region{unproven, region("ap", 2)}}, Unproven, 0, "pods in `eu` may carry more"},
		"below their ceiling":      {Case{Rate: 22, Regions: []Region{capped, region("ap", 2)}}, Unproven, 0, "can complete 20.0"},
		"above their ceiling":      {Case{Rate: 23, Regions: []Region{capped, region("ap", 2)}}, No, 1, "can complete 25.0"},
		"a guessed speed":          {Case{Rate: 50, Guesses: []string{"no speed"}}, Unproven, 0, "a load of 50.0"},
		"a rarely used last copy":  {Case{Rate: 1, Uses: adapter(0, "us")}, No, 0, "the adapter legal runs only in `us`"},
		"an accepted copy":         {Case{Rate: 24, Uses: adapter(0.25, "us"), Accepted: []string{"legal"}}, Yes, 0, "the load is 18.0"},
		"the rest is still judged": {Case{Rate: 25, Uses: adapter(0.25, "us"), Accepted: []string{"legal"}}, No, 1, "a load of 18.8"},
		"a second copy":            {Case{Rate: 18, Uses: adapter(0.5, "us", "eu")}, Yes, 0, "the load is 18.0"},
		"a small second copy":      {Case{Rate: 12, Uses: adapter(0.8, "us", "eu")}, No, 1, "the adapter legal can complete 10.0"},
		"a missed objective":       {Case{Rate: 1, Evidence: []Finding{{Outcome: No, Reason: "slow"}}}, No, 0, "slow"},
	} {
		c.Model = "m"
		c.Lost = []string{"us"}
		if c.Regions == nil {
			c.Regions = []Region{region("eu", 2), region("ap", 2)}
		}
		if got := Judge(&c.Case); got.Outcome != c.want || got.Load.AddPods != c.add || !strings.Contains(got.Reasons[0], c.reason) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// A load fits only if every set of regions has room for the parts that have no other regions.
func TestNeverWronglySurvives(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	names := []string{"a", "b", "c", "d"}
	subset := func(bits int) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return bits>>slices.Index(names, name)&1 == 0 })
	}
	survived := 0
	for range 2000 {
		c := Case{Rate: 60 * random.Float64()}
		var able []int
		for i, name := range names {
			c.Regions = append(c.Regions, region(name, 1+random.IntN(4)))
			able = append(able, 1+random.IntN(15))
			c.Uses = append(c.Uses, adapter(0.25, subset(able[i])...)...)
		}
		if Judge(&c).Outcome != Yes {
			continue
		}
		survived++
		for set := range 16 {
			var load, room float64
			for i := range names {
				room += 4.5 * float64(c.Regions[i].Pods*(set>>i&1))
				if able[i]&^set == 0 {
					load += c.Rate / 4
				}
			}
			if load > room+0.001 {
				t.Fatalf("%v have room for %g of %g in %+v", subset(set), room, load, c)
			}
		}
	}
	if survived < 500 {
		t.Errorf("only %d cases survive", survived)
	}
}
