package pool_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// upload keeps requests for embeddings waiting for a pod without metrics, which runs parallel of them at once and takes about
// service for each. It returns the longest time that a request spent in the pod, and how many requests the pod held at the end.
func upload(rng *rand.Rand, parallel int, service time.Duration, rounds int) (longest time.Duration, held int) {
	type job struct {
		lease     *pool.Lease
		sent, end time.Time
	}
	p := inferring("a=llama")
	var jobs []job
	free := slices.Repeat([]time.Time{epoch}, parallel) // when each of the pod's workers is free
	for now := epoch; now.Before(epoch.Add(time.Duration(rounds) * service)); now = now.Add(capacity.HoldEvery) {
		slices.SortStableFunc(jobs, func(a, b job) int { return a.end.Compare(b.end) })
		for ; len(jobs) > 0 && !jobs[0].end.After(now); jobs = jobs[1:] {
			took := jobs[0].end.Sub(jobs[0].sent)
			longest = max(longest, took)
			jobs[0].lease.Done(jobs[0].end, core.Outcome{End: core.EndServed, TTFT: took, Took: took})
		}
		p.SetChecks(now, "a", "llama", checksFor[core.PodReady])
		for len(jobs) < 2000 {
			l, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "llama", NoText: true}})
			if refusal != pool.Claimed {
				break
			}
			slices.SortFunc(free, time.Time.Compare)
			free[0] = now.Add(max(0, free[0].Sub(now)) + time.Duration(float64(service)*(0.8+0.4*rng.Float64())))
			jobs = append(jobs, job{l, now, free[0]})
		}
	}
	return longest, len(jobs)
}

func TestUploadWaitsInTheGatewayAndStillFillsThePod(t *testing.T) {
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 2))
		parallel, service := 1<<rng.IntN(8), time.Duration(100+rng.IntN(700))*time.Millisecond
		longest, held := upload(rng, parallel, service, 40)
		if longest > 16*service+time.Second || held < parallel {
			t.Errorf("seed %d: a pod with %d slots of %v holds %d requests, and one spent %v in it", seed, parallel, service, held, longest)
		}
	}
}
