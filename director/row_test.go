package director

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func drawAmounts(t *rapid.T, n int) []microSlots {
	out := make([]microSlots, n)
	for i := range out {
		out[i] = microSlots(rapid.IntRange(0, 100_000).Draw(t, "amount"))
	}
	out[rapid.IntRange(0, n-1).Draw(t, "some")]++
	return out
}

func TestSharesAreExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		amounts := drawAmounts(t, rapid.IntRange(1, 12).Draw(t, "regions"))
		var total microSlots
		for _, a := range amounts {
			total += a
		}
		sum := 0
		for i, n := range shares(amounts) {
			sum += n
			exact := float64(amounts[i]) / float64(total) * rowEntries
			if float64(n) < exact-1 || float64(n) > exact+1 {
				t.Fatalf("region %d: %d buckets for %.2f", i, n, exact)
			}
		}
		if sum != rowEntries {
			t.Fatalf("%d buckets", sum)
		}
	})
}

func TestRowsHoldTheirCountsAndMoveLittle(t *testing.T) {
	ids := []core.RegionID{"ap", "eu", "sa", "us", "za"}
	rapid.Check(t, func(t *rapid.T) {
		n := shares(drawAmounts(t, len(ids)))
		m := newRowMaker(ids)
		before := m.row(n).draw
		got := make(counts, len(ids))
		for _, r := range before {
			got[r]++
		}
		for i := range n {
			if got[i] != n[i] {
				t.Fatalf("region %d has %d buckets, want %d", i, got[i], n[i])
			}
		}
		from, to := rapid.IntRange(0, len(ids)-1).Draw(t, "from"), rapid.IntRange(0, len(ids)-1).Draw(t, "to")
		if from == to || n[from] == 0 {
			return
		}
		changed := append(counts(nil), n...)
		changed[from]--
		changed[to]++
		after := m.row(changed).draw
		moved := 0
		for b := range before {
			if before[b] != after[b] {
				moved++
			}
		}
		if moved > len(ids) {
			t.Fatalf("one bucket changed hands, %d moved", moved)
		}
	})
}

func TestPrefixesFillBucketsEvenly(t *testing.T) {
	var seen [rowEntries]int
	const each = 100
	for n := range rowEntries * each {
		seen[Bucket("llama", client(0, n).Unit)]++
	}
	for b, n := range seen {
		if n < each/2 || n > each*2 {
			t.Errorf("bucket %d has %d of about %d units", b, n, each)
		}
	}
}

// TestAssignIsTheSortedMatching compares assign with sorting all (bucket, region) pairs by score.
func TestAssignIsTheSortedMatching(t *testing.T) {
	ids := []core.RegionID{"ap", "eu", "sa", "us"}
	for _, n := range []counts{{64, 64, 64, 64}, {1, 0, 0, 255}, {0, 256, 0, 0}, {100, 3, 150, 3}} {
		m := newRowMaker(ids)
		type pair struct {
			region uint16
			bucketScore
		}
		var pairs []pair
		for i := range ids {
			for _, l := range m.scores(i) {
				pairs = append(pairs, pair{uint16(i), l})
			}
		}
		slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(b.bucketScore, a.bucketScore) })
		var want buckets
		taken, room := map[int]bool{}, slices.Clone(n)
		for _, p := range pairs {
			if bucket := p.bucket(); !taken[bucket] && room[p.region] > 0 {
				taken[bucket], want[bucket] = true, p.region
				room[p.region]--
			}
		}
		if got := m.assign(n); *got != want {
			t.Errorf("%v: the rows differ", n)
		}
	}
}

// TestTurns checks that rotating answers approximate the cell's shares, whether clients use both regions or only
// the first.
func TestTurns(t *testing.T) {
	n := shares([]microSlots{30, 50, 20})
	split := Split{Turns: (*[rowEntries]uint16)(newRowMaker([]core.RegionID{"a", "b", "c"}).row(n).turns)}
	for bucket := range rowEntries {
		for _, span := range []struct{ answers, both, first int }{{12, 6, 15}, {120, 1, 2}} { // a minute, ten minutes
			both, alone := make([]int, len(n)), make([]int, len(n))
			for turn := range span.answers {
				first, second := split.Turn(turnOf(bucket, uint64(turn)))
				if second == None {
					second = first
				}
				both[first]++
				both[second]++
				alone[first] += 2
			}
			for r := range n {
				due := 100 * n[r] / rowEntries
				for _, x := range []struct{ got, off int }{{both[r], span.both}, {alone[r], span.first}} {
					if share := 50 * x.got / span.answers; share < due-x.off || share > due+x.off {
						t.Fatalf("from bucket %d region %d has %d %% of %d answers, want %d and at most %d off", bucket, r, share, span.answers, due, x.off)
					}
				}
			}
		}
	}
}
