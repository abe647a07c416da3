package speed

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// feed adds n samples of very different sizes, which scatter by about 30 % around a pace.
func feed(m *Meter, r *rand.Rand, n int, pace float64) {
	for range n {
		work := math.Pow(100, r.Float64())
		m.Add(work, time.Duration(work*pace*math.Exp(0.3*r.NormFloat64())*float64(time.Second)))
	}
}

func TestALargeDifferenceNeedsFewSamples(t *testing.T) {
	for _, c := range []struct {
		factor  float64
		samples int
	}{{10, 2}, {3, 6}, {1.8, 64}} {
		r, missed := rand.New(rand.NewPCG(1, 2)), 0
		for range 200 {
			var fast, slow Meter
			feed(&fast, r, c.samples, 1)
			feed(&slow, r, c.samples, c.factor)
			if slow.Slowdown(&fast) < 1.2 || fast.Slowdown(&slow) != 1 {
				missed++
			}
		}
		if missed > 6 {
			t.Errorf("%d of 200 comparisons missed a factor of %v after %d samples", missed, c.factor, c.samples)
		}
	}
}

func TestEqualSpeedsDoNotDiffer(t *testing.T) {
	var a, b Meter
	r := rand.New(rand.NewPCG(3, 4))
	for i := range 5000 {
		feed(&a, r, 1, 1)
		feed(&b, r, 1, 1)
		if got := max(a.Slowdown(&b), b.Slowdown(&a)); got > 1.5 {
			t.Fatalf("a slowdown of %.2f after %d samples", got, i+1)
		}
	}
}

func TestMarginCoversThePaceAndNarrows(t *testing.T) {
	var m Meter
	r, last := rand.New(rand.NewPCG(5, 6)), math.Inf(1)
	for _, n := range []int{2, 6, 24} {
		feed(&m, r, n, 1)
		if margin := m.Margin(); margin >= last || margin < max(m.Pace(), 1/m.Pace()) {
			t.Errorf("a pace of %.2f has the margin %.2f, after %.2f", m.Pace(), margin, last)
		}
		last = m.Margin()
	}
}

func TestTwoSurprisesReplaceThePace(t *testing.T) {
	var m Meter
	for range 100 {
		m.Add(10, 10*time.Second)
	}
	for i, c := range []struct {
		seconds int
		want    float64
		inDoubt bool
	}{{60, 1, true}, {1, 1, false}, {6, 1, true}, {6, 6, false}, {1, 4.6, true}, {1, 1, false}} {
		if m.Add(1, time.Duration(c.seconds)*time.Second); math.Abs(m.Pace()/c.want-1) > 0.1 || m.IsInDoubt() != c.inDoubt {
			t.Errorf("sample %d: pace %.2f, in doubt %t", i+1, m.Pace(), m.IsInDoubt())
		}
	}
}

func TestEmptySamplesAreIgnored(t *testing.T) {
	var empty, other Meter
	empty.Add(0, time.Second)
	empty.Add(1, 0)
	other.Add(1, time.Hour)
	if empty.Pace() != 0 || other.Slowdown(&empty) != 1 || empty.Slowdown(&other) != 1 {
		t.Errorf("got %+v", empty)
	}
}
