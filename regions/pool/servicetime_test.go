package pool_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestPublishedServiceTimeFollowsOnlyRealChanges(t *testing.T) {
	p, rng, now := ready("a=llama"), rand.New(rand.NewPCG(1, 0)), epoch
	serve := func(period, median time.Duration) (published []regions.Micros) {
		for end := now.Add(period); now.Before(end); now = now.Add(250 * time.Millisecond) {
			took := time.Duration(float64(median) * math.Exp(1.3*rng.NormFloat64()))
			l, _ := p.Claim(now, regions.Request{Model: "llama"})
			l.Done(now, regions.Outcome{End: regions.EndServed, TTFT: took, Took: took})
			published = append(published, p.Models(now, nil)[0].Residence)
		}
		return slices.Compact(published)
	}
	serve(2*time.Minute, time.Second)
	steady := serve(8*time.Minute, time.Second)
	if len(steady) > 4 {
		t.Errorf("under a steady load, the service time was %v", steady)
	}
	if slowed := serve(20*time.Second, 4*time.Second); slices.Max(slowed) < 2*steady[0] {
		t.Errorf("in 20 s at a quarter of the speed, it was %v", slowed)
	}
}
