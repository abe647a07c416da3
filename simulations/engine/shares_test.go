package engine

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
)

// TestSharesThroughResolvers measures how closely DNS alone achieves the planned shares when
// all clients are near one region and use resolvers without ECS. The goal is three points over
// a minute and ten over ten seconds, whether a weight or a lack of capacity splits the traffic.
// With mostly keep-alive clients, traffic lags by minutes, and the bounds only guard against
// regressions.
func TestSharesThroughResolvers(t *testing.T) {
	slowtest.SkipShort(t, "it runs long drills")
	t.Parallel()
	const (
		seed  = 3
		ten   = "[{kind: public, share: 1, clients: 200}]"
		large = "[{kind: public, share: 40%, clients: 0}, {kind: isp, share: 60%}]"
	)
	for _, c := range []struct {
		name, resolvers, fill string
		few                   bool          // few clients repeat their lookups
		weight                core.Permille // of the nearest region
		minute, ten           float64       // allowed mean error in points, over 60 s and 10 s
	}{
		{"ten equal ones, by weight", ten, "0.3", false, 500, 3, 10},
		{"one with 40 % of all, by weight", large, "0.3", false, 500, 3, 10},
		{"ten equal ones, for want of room", ten, "0.6", false, 0, 3, 10},
		{"one with 40 % of all, for want of room", large, "0.6", false, 0, 3, 10},
		{"ten equal ones, by weight, few ask", ten, "0.3", true, 500, 3, 10},
		{"one with 40 % of all, by weight, few ask", large, "0.3", true, 500, 3, 10},
		{"ten equal ones, for want of room, few ask", ten, "0.6", true, 0, 7, 12},
		{"one with 40 % of all, for want of room, few ask", large, "0.6", true, 0, 7, 12},
	} {
		t.Run(c.name, func(t *testing.T) {
			pods, prefixes, warm := "16", "100000", "3m"
			if c.few {
				pods, prefixes, warm = "8", "2000", "60s"
			}
			minute, ten := shareErrors(t, parse(t, fmt.Sprintf(`
seed: %d
for: 6m
warm: %s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: %[3]s, slots: 24}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: %[3]s, slots: 24}]}
    - {name: ap, at: aws/ap-northeast-1, models: [{name: llama, pods: %[3]s, slots: 24}]}
clients:
  places: [{at: GB}]
  prefixes: %[4]s
  resolvers: %[5]s
load: [{fill: %[6]s}]
`, seed, warm, pods, prefixes, c.resolvers, c.fill)), c.weight)
			t.Logf("off by %.1f points over a minute, and by %.1f over ten seconds", minute, ten)
			if minute > c.minute || ten > c.ten {
				t.Errorf("want at most %.0f and %.0f", c.minute, c.ten)
			}
		})
	}
}

// shareErrors returns the largest gap between any region's actual and planned share, in points,
// averaged over 60 s and 10 s windows.
func shareErrors(t *testing.T, d *simulations.Drill, weight core.Permille) (minute, ten float64) {
	n, length := len(d.World.Regions), int(d.For/time.Second)
	wanted, came := make([][]float64, length), make([][]float64, length)
	for i := range wanted {
		wanted[i], came[i] = make([]float64, n), make([]float64, n)
	}
	last := make([]float64, n)
	second := 0
	_, err := Watch(context.Background(), d, &Rhumb{Alone: true}, Observer{
		Second: func(w *World) {
			if second == 0 && weight > 0 {
				w.submitOverride(override.Override{Do: override.Weight, Region: "eu", Weight: weight})
			}
			if second < length {
				copy(wanted[second], last)
			}
			second++
		},
		Planned: func(p Planning) {
			s := p.Table.Services["llama"]
			if s == nil {
				return
			}
			sum := core.MilliSlots(0)
			for _, have := range s.Supply {
				sum += have.Planned
			}
			for i, r := range d.World.Regions {
				if k := slices.IndexFunc(p.Table.Regions, func(x director.Place) bool { return x.ID == r.Name }); k >= 0 {
					last[i] = float64(s.Supply[k].Planned) / float64(max(1, sum))
				}
			}
		},
		Entered: func(at Process, _ core.ModelName) {
			for i, r := range d.World.Regions {
				if second < length && strings.HasPrefix(string(at.Agent), string(r.Name)) {
					came[second][i]++
				}
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	over := func(window int) float64 {
		sum, times := 0.0, 0
		for from := int(d.Warm / time.Second); from+window <= length; from += window {
			worst, all := 0.0, 0.0
			got, want := make([]float64, n), make([]float64, n)
			for s := from; s < from+window; s++ {
				for i := range n {
					got[i] += came[s][i]
					want[i] += wanted[s][i] / float64(window)
					all += came[s][i]
				}
			}
			for i := range n {
				worst = max(worst, math.Abs(got[i]/all-want[i]))
			}
			sum, times = sum+worst, times+1
		}
		return 100 * sum / float64(times)
	}
	return over(60), over(10)
}
