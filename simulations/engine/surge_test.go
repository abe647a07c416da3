package engine

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
)

// TestACrowdByDNSAlone: what the drill of a crowd wants holds where gateways send nothing on, too,
// and however many directors answer: none of them takes what the others do for its own doing.
func TestACrowdByDNSAlone(t *testing.T) {
	const seeds = 3
	var fullest []float64 // by number of directors
	turns, checks := 0.0, 0.0
	for _, n := range []int{1, 2, 5} {
		sum := 0.0
		for seed := range seeds {
			d, err := drills.Load("flash-crowd")
			if err != nil {
				t.Fatal(err)
			}
			d.Seed, d.World.Directors = uint64(seed+1), nil
			for i := range n {
				at := d.World.Regions[i%len(d.World.Regions)].Name
				d.World.Directors = append(d.World.Directors, simulations.Director{Name: fmt.Sprintf("ns%d", i+1), At: string(at)})
			}
			r, err := Watch(context.Background(), d, &Rhumb{Alone: true}, Observer{})
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range r.Checks {
				if turn := strings.Contains(c.What, "turns"); turn {
					turns, checks = turns+c.Value, checks+1
				} else if !c.Held {
					t.Errorf("%d directors, seed %d: %s is %.3g", n, d.Seed, c.What, c.Value)
				}
			}
			sum += r.Totals.Overshoot
		}
		fullest = append(fullest, sum/seeds)
	}
	// A share may turn twice by chance: what is a tenth of all requests is twenty in ten seconds.
	if turns > checks {
		t.Errorf("shares turn %.1f times, want once at most", turns/checks)
	}
	t.Logf("shares turn %.1f times", turns/checks)
	t.Logf("with 1, 2 and 5 directors regions are %.3f times full at most", fullest)
	for _, x := range fullest[1:] {
		if x > 1.05*fullest[0] || x < 0.95*fullest[0] {
			t.Errorf("%.3f and %.3f times full are more than 5 %% apart", x, fullest[0])
		}
	}
}
