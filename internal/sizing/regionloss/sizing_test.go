package regionloss

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

const tolerance = 1e-6

func always(int) bool { return true }
func never(int) bool  { return false }

func everywhere(n int) []int {
	out := make([]int, n)
	for r := range out {
		out[r] = r
	}
	return out
}

func total(all []float64) (sum float64) {
	for _, x := range all {
		sum += x
	}
	return sum
}

func TestSize(t *testing.T) {
	for _, c := range []struct {
		name       string
		home       []float64
		restricted []share
		pod        float64
		want       []float64
	}{
		{name: "one region", home: []float64{60}, want: []float64{60}},
		{name: "two regions", home: []float64{90, 10}, want: []float64{100, 100}},
		{name: "three equal regions", home: []float64{40, 40, 40}, want: []float64{60, 60, 60}},
		{name: "one large region", home: []float64{60, 30, 10}, want: []float64{60, 50, 50}},
		{name: "two large regions", home: []float64{40, 38, 12, 10}, want: []float64{40, 38, 31, 31}},
		{name: "no load", home: []float64{0, 0, 0}, want: []float64{0, 0, 0}},
		{name: "less than a pod needs two regions", home: []float64{0, 0, 3, 0}, pod: 8, want: []float64{3, 0, 3, 0}},
		{name: "two pods need three regions", home: []float64{0, 0, 16, 0}, pod: 8, want: []float64{8, 8, 16, 0}},
		{
			name: "the spare capacity of a restricted load serves the others too",
			home: []float64{40, 40, 30, 10}, restricted: []share{{[]int{0, 1}, 80}}, want: []float64{80, 80, 30, 10},
		},
		{
			name: "a load with one region needs nothing elsewhere",
			home: []float64{80, 10, 10}, restricted: []share{{[]int{0}, 80}}, want: []float64{80, 20, 20},
		},
	} {
		d, rest := Demand{Pod: c.pod}, total(c.home)
		for _, s := range c.restricted {
			d.Add(s.regions, s.load)
			rest -= s.load
		}
		d.Add(everywhere(len(c.home)), rest)
		got, shortfall := d.Size(c.home, always)
		if !slices.EqualFunc(got, c.want, func(a, b float64) bool { return math.Abs(a-b) < tolerance }) || shortfall > rounding {
			t.Errorf("%s: got %v with a shortfall of %v, want %v", c.name, got, shortfall, c.want)
		}
	}
}

func TestSizeWithRegionsThatCannotGrow(t *testing.T) {
	var d Demand
	d.Add(everywhere(3), 100)
	if got, shortfall := d.Size([]float64{50, 40, 10}, func(r int) bool { return r != 2 }); !slices.Equal(got, []float64{90, 90, 10}) || shortfall != 0 {
		t.Errorf("got %v with a shortfall of %v, want the first two to make up for the third", got, shortfall)
	}
	if _, shortfall := d.Size([]float64{70, 40, 35}, never); shortfall != 25 {
		t.Errorf("the shortfall is %v, want the 25 that the loss of the largest region leaves", shortfall)
	}
}

// TestSizeSurvivesEveryLoss checks Hall's condition: after each loss, every set of regions holds the loads that have
// no region outside it.
func TestSizeSurvivesEveryLoss(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(2, 6).Draw(t, "regions")
		d, home := Demand{Pod: float64(rapid.IntRange(0, 64).Draw(t, "pod"))}, make([]float64, n)
		loads := map[int]float64{} // by bit mask of regions
		for _, mask := range rapid.SliceOfN(rapid.IntRange(1, 1<<n-1), 1, 4).Draw(t, "sets") {
			allowed := slices.DeleteFunc(everywhere(n), func(r int) bool { return mask>>r&1 == 0 })
			load := float64(rapid.IntRange(0, 500).Draw(t, "load"))
			d.Add(allowed, load)
			loads[mask] += load
			home[rapid.SampledFrom(allowed).Draw(t, "home")] += load
		}
		sized, _ := d.Size(home, always)
		for lost := range n {
			for set := range 1 << n {
				var excess float64
				for mask, load := range loads {
					if left := mask &^ (1 << lost); left != 0 && left&^set == 0 {
						excess += load
					}
				}
				for r, capacity := range sized {
					if r != lost && set>>r&1 == 1 {
						excess -= capacity
					}
				}
				if excess > tolerance {
					t.Fatalf("sizes %v: without region %d, the set %b lacks %v", sized, lost, set, excess)
				}
			}
		}
	})
}

// TestSizeIsMinimal compares the total with the optimum for one unrestricted load. Some region is the largest, and the
// others must hold the whole load without it.
func TestSizeIsMinimal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		home := rapid.SliceOfN(rapid.Float64Range(0, 1000), 2, 12).Draw(t, "home")
		var d Demand
		load := total(home)
		d.Add(everywhere(len(home)), load)
		sized, _ := d.Size(home, always)
		if least := load + max(slices.Max(home), load/float64(len(home)-1)); total(sized) > least+tolerance {
			t.Fatalf("sizes %v add up to %v, but %v is enough", sized, total(sized), least)
		}
	})
}

func BenchmarkSize(b *testing.B) {
	const n = 100
	var d Demand
	home := make([]float64, n)
	for r := range home {
		home[r] = float64(1 + r*r%97)
	}
	d.Add(everywhere(n/4), total(home[:n/4]))
	d.Add(everywhere(n), total(home[n/4:]))
	for b.Loop() {
		d.Size(home, always)
	}
}
