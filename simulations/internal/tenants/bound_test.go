package tenants_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// job is a request that reads its input when it is admitted, and generates its output evenly.
type job struct {
	size        quota.Size
	output      int64
	begun, took time.Duration
}

// leastAssumed is the least output that a ledger assumes of a request that states no limit.
const leastAssumed = 1024

// maximum returns the most tokens that a ledger can reserve for the job.
func (j job) maximum() int64 {
	return j.size.Input + j.size.Choices*cmp.Or(j.size.Output, 2*longestUnstated)
}

// withinAssumption returns the job without the output that the bound does not cover.
func (j job) withinAssumption() job {
	if j.size.Output == 0 && j.size.Choices > 0 {
		j.output = min(j.output, leastAssumed)
		j.size.Output = leastAssumed
	}
	return j
}

// usedIn returns the tokens that the job uses between two times.
func (j job) usedIn(from, to time.Duration) int64 {
	overlap := min(to, j.begun+j.took) - max(from, j.begun)
	used := int64(float64(j.output) * float64(max(0, overlap)) / float64(j.took))
	if from <= j.begun && j.begun < to {
		used += j.size.Input
	}
	return used
}

// mixedJob returns a request of one of the kinds that tenants send.
func (w *world) mixedJob(kind int) job {
	j := job{size: quota.Size{Input: 10 + w.Int64N(500), Choices: 1}, begun: w.Now(), took: time.Duration(100+w.IntN(8000)) * time.Millisecond}
	switch kind {
	case 0: // an agent, which uses little of its limit
		j.size.Output, j.output = 32_000, 300
	case 1: // a batch job, which uses all of it
		j.size.Output, j.output = 8000, 8000
	case 2: // a classifier
		j.size.Output, j.output = 5, 5
	case 3: // a reasoning model
		j.size.Output, j.output, j.took = 20_000, 10_000+w.Int64N(10_000), time.Duration(60+w.IntN(90))*time.Second
	case 4: // several samples
		j.size.Choices, j.size.Output, j.output = 8, 1000, 8*w.Int64N(1000)
	case 5: // a chat that states no limit
		j.output = w.Int64N(leastAssumed)
	case 6: // a reasoning model that states none
		j.output = w.Int64N(longestUnstated)
	default: // an embedding of a long document
		j.size = quota.Size{Input: w.Int64N(100_000)}
	}
	return j
}

const (
	boundKinds, boundRun = 8, 10 * time.Minute
	longestUnstated      = 20_000
	// heardWithin is the time in which a report reaches all regions.
	heardWithin = 750 * time.Millisecond
)

// bursts sends bursts of mixed requests, each to the given number of regions at once, and returns those that were
// admitted. It fails if a request is refused although its maximum fits within the limit.
func (w *world) bursts(t *testing.T, limits quota.Limits, window time.Duration, regions int) (admitted []job) {
	ledgers, limit := w.fleet(t, func(int, int) bool { return false }), limits.TokensPerMinute+limits.TokensPerDay
	send := func(l *quota.Ledger, j job) {
		if g, _ := l.Admit(w.Time(), "team", limits, j.size); g != nil {
			admitted = append(admitted, j)
			w.After(j.took, func() {
				g.Use(w.Time(), j.size.Input+j.output)
				g.End(w.Time())
			})
			return
		}
		taken := int64(0)
		for _, other := range admitted {
			if other.begun+other.took+heardWithin > w.Now() {
				taken += other.maximum()
			} else {
				taken += other.usedIn(w.Now()-window-time.Second, w.Now())
			}
		}
		if taken+j.maximum() <= limit {
			t.Fatalf("at %v, %+v was refused although at most %d of %d tokens were taken", w.Now(), j, taken, limit)
		}
	}
	var burst func()
	burst = func() {
		kind, first := w.IntN(boundKinds), w.IntN(len(ledgers))
		for range 1 + w.IntN(30) {
			if w.IntN(5) == 0 {
				kind = w.IntN(boundKinds)
			}
			send(ledgers[(first+w.IntN(regions))%len(ledgers)], w.mixedJob(kind))
		}
		w.After(heardWithin+time.Duration(w.IntN(15_000))*time.Millisecond, burst)
	}
	w.After(time.Second, burst)
	w.Run(boundRun)
	return admitted
}

// TestTokenBound checks the bound on token limits over mixed workloads. A key exceeds a limit by at most the limit
// again, or by one request if that is larger. Each region that takes part in a simultaneous burst can admit that much.
// A request that states no limit counts with the output that is assumed of it.
func TestTokenBound(t *testing.T) {
	for seed := range 20 * *seeds {
		for _, regions := range []int{1, 2, 3} {
			w := newWorld(seed, false)
			limit := []int64{1000, 10_000, 100_000, 1_000_000}[seed/2%4]
			// A minute's count has a resolution of 5 s, and the second in which a request begins may expire as a whole.
			limits, window, period := quota.Limits{TokensPerMinute: limit}, time.Minute, 54*time.Second
			if seed%2 == 1 {
				limits, window, period = quota.Limits{TokensPerDay: limit}, 2*boundRun, 2*boundRun
			}
			admitted := w.bursts(t, limits, window, regions)
			for from := time.Duration(0); from < boundRun; from += time.Second {
				used, excess := int64(0), limit
				for _, j := range admitted {
					j = j.withinAssumption()
					used += j.usedIn(from, from+period)
					if j.begun < from+period && j.begun+j.took >= from {
						excess = max(excess, j.maximum())
					}
				}
				if used > int64(regions)*(limit+excess) {
					t.Fatalf("seed %d, %d regions, %+v: %d tokens were used from %v on", seed, regions, limits, used, from)
				}
			}
		}
	}
}

func TestAgentsRunInParallelUnderAnAmpleLimit(t *testing.T) {
	w := newWorld(1, false)
	l := quota.New("", 1, w.Time())
	for n := range 50 {
		if g, d := l.Admit(w.Time(), "team", quota.Limits{TokensPerMinute: 1_000_000}, w.mixedJob(0).size); g == nil {
			t.Fatalf("request %d got %+v", n, d)
		}
	}
}
