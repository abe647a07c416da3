package peaks

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
)

// Shape describes a sample of requests.
type Shape struct {
	Sample  int     `json:"sample"` // served requests
	Prompt  Lengths `json:"prompt"`
	Answer  Lengths `json:"answer"`
	Streams float64 `json:"streams"` // fraction of the responses
	// Unserved is the fraction that found no room, was interrupted or was abandoned.
	Unserved float64 `json:"unserved"`
	// P50 and P99 are times to the first output at the gateways. Unqueued is P99 without the time in their queues.
	P50      usage.Duration `json:"ttft_p50_ms"`
	P99      usage.Duration `json:"ttft_p99_ms"`
	Unqueued usage.Duration `json:"unqueued_p99_ms"`
	// Slowest is like Unqueued, for the slowest request.
	Slowest usage.Duration `json:"unqueued_max_ms,omitempty"`
	// Cached is the mean number of prompt tokens that engines reported as cached.
	Cached float64 `json:"cached,omitempty"`
}

// Lengths describes token counts, of which each is at least 1.
type Lengths struct {
	Mean  float64 `json:"mean"`
	Sigma float64 `json:"sigma"` // of the lognormal distribution with the same variance
}

// ShapeOf describes the requests that are not batch work, or returns false if too few were served.
func ShapeOf(all []usage.Request) (Shape, bool) {
	var prompts, answers []float64
	var delays, unqueued []usage.Duration
	var streams, unserved, cached float64
	for i := range all {
		if all[i].LowPriority {
			continue
		}
		switch r := &all[i]; {
		case r.SpilledFrom != "":
		case r.Outcome == usage.Served:
			prompts = append(prompts, float64(max(1, r.Input)))
			answers = append(answers, float64(max(1, r.Output)))
			cached += float64(r.Cached)
			delays = append(delays, r.Delay())
			if r.Streamed {
				streams++
			}
		case r.Outcome == usage.Abandoned, requestrecords.Blame(r) == requestrecords.Fleet:
			unserved++
		}
		if r := &all[i]; r.Outcome == usage.Served && r.SpilledTo == "" {
			unqueued = append(unqueued, max(0, r.Delay()-r.Queue))
		}
	}
	if len(delays) < podspeed.MinSample || len(unqueued) == 0 {
		return Shape{}, false
	}
	served := float64(len(delays))
	return Shape{
		Sample: len(delays), Prompt: lengthsOf(prompts), Answer: lengthsOf(answers), Streams: streams / served, Unserved: unserved / (served + unserved),
		P50: percentile(delays, 50), P99: percentile(delays, 99), Unqueued: percentile(unqueued, 99), Slowest: slices.Max(unqueued), Cached: cached / served,
	}, true
}

// P99 returns the length that one in a hundred exceeds.
func (l Lengths) P99() float64 {
	const deviations = 2.326
	return l.Mean * math.Exp(deviations*l.Sigma-l.Sigma*l.Sigma/2)
}

func lengthsOf(counts []float64) Lengths {
	var sum, squares float64
	for _, count := range counts {
		sum += count
		squares += count * count
	}
	n := float64(len(counts))
	return Lengths{Mean: sum / n, Sigma: math.Sqrt(max(0, math.Log(n*squares/sum/sum)))}
}

func percentile(all []usage.Duration, percent int) usage.Duration {
	slices.Sort(all)
	return all[(len(all)*percent-1)/100]
}
