package engine

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
)

// TestFlashCrowdWithoutSpillover checks that flash-crowd holds without spillover and with any number of
// directors. No director may mistake the others' traffic shifts for its own.
func TestFlashCrowdWithoutSpillover(t *testing.T) {
	slowtest.SkipShort(t, "it runs long drills")
	t.Parallel()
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
	// Noise can cause two turns: a 10% share is only twenty requests per window.
	if turns > checks {
		t.Errorf("traffic shares reversed %.1f times, want at most once", turns/checks)
	}
	t.Logf("shares turn %.1f times", turns/checks)
	t.Logf("peak load/slots with 1, 2 and 5 directors: %.3f", fullest)
	for _, x := range fullest[1:] {
		if x > 1.05*fullest[0] || x < 0.95*fullest[0] {
			t.Errorf("peak loads %.3f and %.3f differ by more than 5 %%", x, fullest[0])
		}
	}
}
