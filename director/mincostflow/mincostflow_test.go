package mincostflow

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const ms = core.Micros(1000)

// TestClear: three regions, of which the second is the nearest of all and has room for six.
func TestClear(t *testing.T) {
	for _, tt := range []struct {
		name string
		home [][]int64
		cost [][]core.Micros
		most []int64
		open []bool
		want string
	}{
		{"the cell with the smallest detour moves", [][]int64{{0, 4, 0}, {0, 6, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 90 * ms}, {50 * ms, 10 * ms, 90 * ms}}, []int64{10, 6, 10}, nil, "[[4 0 0] [0 6 0]]"},
		{"no more than need be", [][]int64{{0, 9, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 90 * ms}}, []int64{10, 6, 10}, nil, "[[3 6 0]]"},
		{"one makes room for another", [][]int64{{0, 10, 0}, {5, 0, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 99 * ms}, {10 * ms, 90 * ms, 20 * ms}}, []int64{5, 6, 10}, nil, "[[4 6 0] [1 0 4]]"},
		{"never to a region without capacity", [][]int64{{0, 10, 0}, {5, 0, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 99 * ms}, {10 * ms, 90 * ms, 20 * ms}}, []int64{7, 6, 10}, []bool{true, true, false}, "[[2 8 0] [5 0 0]]"},
		{"among equivalent regions the nearer wins", [][]int64{{3, 3, 0}, {3, 3, 0}}, [][]core.Micros{{10 * ms, 90 * ms, 99 * ms}, {90 * ms, 10 * ms, 99 * ms}}, []int64{8, 4, 10}, nil, "[[5 1 0] [3 3 0]]"},
		{"all are full, and clients everywhere", [][]int64{{3, 3, 3}}, [][]core.Micros{{20 * ms, 10 * ms, 90 * ms}}, []int64{1, 2, 1}, nil, "[[3 3 3]]"},
		{"no region has capacity", [][]int64{{0, 9, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 90 * ms}}, []int64{0, 0, 0}, nil, "[[0 9 0]]"},
		{"the home has no capacity and the others too little", [][]int64{{0, 9, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 90 * ms}}, []int64{3, 0, 3}, nil, "[[6 0 3]]"},
		{"one home has no capacity and the other is full", [][]int64{{1, 2, 0}}, [][]core.Micros{{10 * ms, 10 * ms, 90 * ms}}, []int64{0, 1, 0}, nil, "[[0 3 0]]"},
		{"all are full", [][]int64{{0, 9, 0}}, [][]core.Micros{{20 * ms, 10 * ms, 90 * ms}}, []int64{1, 2, 1}, nil, "[[1 7 1]]"},
	} {
		s := splitOf(tt.home, tt.cost, tt.most)
		if tt.open != nil {
			s.Open = tt.open
		}
		s.Clear()
		if got := fmt.Sprint(amounts(s)); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// TestClearFillsTheLast checks that demand from one cell can reach every region with capacity.
func TestClearFillsTheLast(t *testing.T) {
	for _, n := range []int{9, 10, 16, 17, 40, 64, 100} {
		home, cost, most := make([]int64, n), make([]core.Micros, n), make([]int64, n)
		for r := range n {
			cost[r], most[r] = core.Micros(r+1)*ms, 10
		}
		home[0] = int64(10 * n)
		s := splitOf([][]int64{home}, [][]core.Micros{cost}, most)
		s.Clear()
		if !slices.Equal(s.Load, most) {
			t.Errorf("%d regions have %v, want 10 each", n, s.Load)
		}
	}
}

// TestTiesAreStable checks on degenerate problems that more room in one region adds load to no other.
func TestTiesAreStable(t *testing.T) {
	g := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		cells, n := 1+g.IntN(8), 2+g.IntN(5)
		home, cost, most := make([][]int64, cells), make([][]core.Micros, cells), make([]int64, n)
		for c := range home {
			home[c], cost[c] = make([]int64, n), make([]core.Micros, n)
			for r := range cost[c] {
				cost[c][r] = core.Micros(1 + g.IntN(3))
			}
			amount := int64(1 + g.IntN(4))
			home[c][slices.Index(cost[c], slices.Min(cost[c]))] = amount
			most[g.IntN(n)] += amount + int64(g.IntN(3))
		}
		before := splitOf(home, cost, slices.Clone(most))
		before.Clear()
		grown := g.IntN(n)
		most[grown] += int64(1 + g.IntN(4))
		after := splitOf(home, cost, most)
		after.Clear()
		for r := range most {
			if r != grown && after.Load[r] > before.Load[r] {
				t.Fatalf("%v at %v: loads are %v within %v, but %v within %v", home, cost, before.Load, before.Most, after.Load, most)
			}
		}
	}
}

func splitOf(home [][]int64, cost [][]core.Micros, most []int64) *Split[int64] {
	s := &Split[int64]{Parts: make([][]Part[int64], len(home)), Cost: cost, Load: make([]int64, len(most)), Most: most, Open: make([]bool, len(most))}
	for r := range s.Open {
		s.Open[r] = true
	}
	for c, row := range home {
		for r, n := range row {
			if n > 0 {
				s.Parts[c] = append(s.Parts[c], Part[int64]{r, n})
				s.Load[r] += n
			}
		}
	}
	return s
}

func amounts(s *Split[int64]) [][]int64 {
	out := make([][]int64, len(s.Parts))
	for c, parts := range s.Parts {
		out[c] = make([]int64, len(s.Load))
		for _, p := range parts {
			out[c][p.Region] += p.Amount
		}
	}
	return out
}

// TestOptimalityByDuality checks optimality by duality: the cost must match the lower bound given by the prices.
func TestOptimalityByDuality(t *testing.T) {
	g := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{3, 30, 100} {
		for _, fill := range []float64{0.3, 0.7, 0.95, 0.999, 1} {
			cells := 500
			if fill == 0.95 { // enough groups to trigger coarsening
				cells = 2500
			}
			home, cost, most := plane(g, cells, n, fill)
			s := splitOf(home, cost, most)
			market := s.clear()
			if market == nil {
				t.Fatalf("%d regions, %v full: none has too much", n, fill)
			}
			for r := range most {
				if s.Load[r] > most[r] {
					t.Errorf("%d regions, %v full: region %d has %d of %d", n, fill, r, s.Load[r], most[r])
				}
			}
			least := totalCost(s.Parts, cost)
			if proof := dualValue(market, home, most); math.Abs(proof/least-1) > 1e-9 {
				t.Errorf("%d regions, %v full: clients pay %.9f of the least", n, fill, least/proof)
			}
		}
	}
}

// TestTies checks termination and optimality on degenerate problems.
func TestTies(t *testing.T) {
	g := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		cells, n := 1+g.IntN(8), 1+g.IntN(6)
		home, cost, most := make([][]int64, cells), make([][]core.Micros, cells), make([]int64, n)
		all := int64(0)
		for c := range home {
			home[c], cost[c] = make([]int64, n), make([]core.Micros, n)
			for r := range cost[c] {
				cost[c][r] = core.Micros(1 + g.IntN(3))
			}
			amount := int64(1 + g.IntN(4))
			home[c][slices.Index(cost[c], slices.Min(cost[c]))] = amount
			all += amount
		}
		for i := range all + int64(g.IntN(3)) {
			most[(int(i)*g.IntN(2)+g.IntN(n))%n]++
		}
		s := splitOf(home, cost, most)
		market := s.clear()
		if market == nil {
			continue
		}
		left := int64(0)
		for r := range most {
			left += s.Load[r]
			if s.Load[r] > most[r] {
				t.Fatalf("%v of %v, %v: %v", home, most, cost, amounts(s))
			}
		}
		if least, proof := totalCost(s.Parts, cost), dualValue(market, home, most); left != all || least != proof {
			t.Fatalf("%v of %v, %v: %v, which costs %v instead of %v", home, most, cost, amounts(s), least, proof)
		}
	}
}

func totalCost(all [][]Part[int64], cost [][]core.Micros) (sum float64) {
	for c, parts := range all {
		for _, p := range parts {
			sum += float64(p.Amount) * float64(cost[c][p.Region])
		}
	}
	return sum
}

func dualValue(t *tree, home [][]int64, most []int64) (sum float64) {
	price := make([]core.Micros, len(most))
	for at, r := range t.regions {
		price[r] = core.Micros((t.price[at] + unit/2) / unit) // strip the tie-breakers
		sum -= float64(price[r]) * float64(most[r])
	}
	for c, row := range t.costs {
		best := core.Micros(math.MaxInt64)
		for _, r := range t.regions { // the other regions have no capacity
			best = min(best, row[r]+price[r])
		}
		sum += float64(slices.Max(home[c])) * float64(best)
	}
	return sum
}

// plane generates a planar problem at the given utilization, with all demand at its nearest region.
func plane(g *rand.Rand, cells, n int, fill float64) (home [][]int64, cost [][]core.Micros, most []int64) {
	type point struct{ x, y float64 }
	at := func() point { return point{g.Float64() * 200, g.Float64() * 100} } // RTT in ms
	places, total := make([]point, n), 0.0
	for r := range places {
		places[r] = at()
		most = append(most, int64(1e6+g.IntN(1e7)))
		total += float64(most[r])
	}
	weights, sum := make([]float64, cells), 0.0
	for c := range weights {
		weights[c] = g.ExpFloat64()
		sum += weights[c]
	}
	for c := range cells {
		here, row, all := at(), make([]core.Micros, n), make([]int64, n)
		for r, p := range places {
			row[r] = core.Micros(5000 + 1000*math.Hypot(here.x-p.x, here.y-p.y))
		}
		all[slices.Index(row, slices.Min(row))] = int64(fill * total * weights[c] / sum)
		home, cost = append(home, all), append(cost, row)
	}
	return home, cost, most
}
