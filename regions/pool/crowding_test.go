package pool

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

func TestCrowdingIsLearnedFromRequests(t *testing.T) {
	now := time.Unix(1, 0)
	for name, c := range map[string]struct {
		batches         int
		each, low, high float64
	}{
		"batches cost nothing":    {16, 0, 0, 0.005},
		"each request adds 2%":    {16, 0.02, 0.01, 0.025},
		"each request adds 15%":   {16, 0.15, 0.1, 0.2},
		"the batch never changes": {1, 0.15, 0, 0},
		"worse than taking turns": {16, 50, 0.5, 1.001},
	} {
		var learned crowding
		r := rand.New(rand.NewPCG(1, 0))
		for range 1000 {
			others := float64(r.IntN(c.batches))
			learned.add(now, 1+others, (1+c.each*others)*math.Exp(0.2*r.NormFloat64()))
		}
		if got := learned.value(now, time.Second); got < c.low || got > c.high {
			t.Errorf("%s: learned %.3f, want %g to %g", name, got, c.low, c.high)
		}
		if got := learned.value(now.Add(2*time.Second), time.Second); got != 0 {
			t.Errorf("%s: %.3f applies although no request finishes", name, got)
		}
	}
}
