package scorecard

import (
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// workloadsPerContest makes the contests take about as long as the other workloads.
const workloadsPerContest = 5

func TestScorecardOfKeys(t *testing.T) { judgeContests(t, GenerateContest) }

func TestScorecardOfTeams(t *testing.T) { judgeContests(t, GenerateTeamContest) }

func judgeContests(t *testing.T, generate func(seed uint64) Contest) {
	slowtest.SkipSlow(t, "each contest runs in one goroutine")
	const minGot, minThroughput = 0.9, 0.97
	type result struct {
		contest       Contest
		shared, turns Division
	}
	var modest, shortBefore int
	var throughput []float64
	least := 1.0
	for _, r := range forEachSeed(max(1, *seeds/workloadsPerContest), func(seed uint64) result {
		c := generate(seed)
		return result{c, c.Divide(ByWork), c.Divide(ByTurns)}
	}) {
		for i, k := range r.contest.tenants {
			if k.asks == 0 {
				continue
			}
			modest++
			least = min(least, r.shared.Got[i])
			if r.turns.Got[i] < minGot {
				shortBefore++
			}
			if r.shared.Got[i] < minGot {
				t.Errorf("%v got %.2f of its calls, and %.2f by turns; %v", k, r.shared.Got[i], r.turns.Got[i], r.contest)
			}
		}
		ratio := r.shared.Throughput / r.turns.Throughput
		throughput = append(throughput, ratio)
		if ratio < minThroughput {
			t.Errorf("throughput is %.3f of capacity, and %.3f by turns; %v", r.shared.Throughput, r.turns.Throughput, r.contest)
		}
	}
	t.Logf("%d tenants asked for less than their share, and got at least %.2f of it; by turns, %d got under %v; throughput is %.3f of that by turns, and at least %.3f",
		modest, least, shortBefore, minGot, geometricMean(throughput), slices.Min(throughput))
}
