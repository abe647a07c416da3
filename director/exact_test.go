package director

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// exact returns the minimum assignment cost by successive shortest paths (Ahuja, Magnanti and Orlin, Network
// Flows, 1993, section 9.7). It is a slow reference solver.
func exact(demand, room []int64, cost [][]core.Micros) int64 {
	type edge struct {
		to, back   int
		left, cost int64
	}
	cells, all := len(demand), len(demand)+len(room)+2
	source, sink := all-2, all-1
	graph := make([][]edge, all)
	link := func(a, b int, left, cost int64) {
		graph[a] = append(graph[a], edge{b, len(graph[b]), left, cost})
		graph[b] = append(graph[b], edge{a, len(graph[a]) - 1, 0, -cost})
	}
	for c, d := range demand {
		link(source, c, d, 0)
		for r := range room {
			link(c, cells+r, d, int64(cost[c][r]))
		}
	}
	for r, n := range room {
		link(cells+r, sink, n, 0)
	}
	total := int64(0)
	for {
		far, via, edgeOf := make([]int64, all), make([]int, all), make([]int, all)
		for i := range far {
			far[i] = math.MaxInt64 / 2
		}
		far[source] = 0
		for changed := true; changed; { // Bellman-Ford, because residual arcs have negative cost
			changed = false
			for a := range graph {
				for i, e := range graph[a] {
					if e.left > 0 && far[a] < math.MaxInt64/2 && far[a]+e.cost < far[e.to] {
						far[e.to], via[e.to], edgeOf[e.to], changed = far[a]+e.cost, a, i, true
					}
				}
			}
		}
		if far[sink] >= math.MaxInt64/2 {
			return total
		}
		amount := int64(math.MaxInt64)
		for x := sink; x != source; x = via[x] {
			amount = min(amount, graph[via[x]][edgeOf[x]].left)
		}
		for x := sink; x != source; x = via[x] {
			e := &graph[via[x]][edgeOf[x]]
			e.left -= amount
			graph[x][e.back].left += amount
		}
		total += amount * far[sink]
	}
}

// TestNearlyOptimal checks that total RTT is within 1% of the optimum on random planar layouts.
func TestNearlyOptimal(t *testing.T) {
	g := rand.New(rand.NewPCG(1, 2))
	var ours, best, moved int64
	worst := 1.0
	for range 1000 {
		cells, n := 1+g.IntN(12), 2+g.IntN(5)
		type point struct{ x, y float64 }
		at := func() point { return point{g.Float64() * 200, g.Float64() * 100} } // RTT in ms
		places := make([]point, n)
		f := flow{usable: make([]bool, n), reserved: make([]core.Permille, n), cap: make([]microSlots, n), deviation: make([]microSlots, n), hostLoad: make([]microSlots, n)}
		room, total := make([]int64, n), int64(0)
		for r := range places {
			places[r], f.usable[r], f.cap[r] = at(), true, microSlots(100+g.IntN(1000))*1_000_000
			room[r] = int64(f.cap[r].part(supplyTarget))
			total += room[r]
		}
		fill := 0.3 + 0.69*g.Float64()
		weights, sum := make([]float64, cells), 0.0
		for c := range weights {
			weights[c] = g.ExpFloat64()
			sum += weights[c]
		}
		demand := make([]int64, cells)
		for c := range cells {
			home := at()
			row := make([]core.Micros, n)
			for r, p := range places {
				row[r] = core.Micros(5000 + 1000*math.Hypot(home.x-p.x, home.y-p.y))
			}
			f.cost = append(f.cost, row)
			demand[c] = int64(fill * float64(total) * weights[c] / sum)
			f.demand = append(f.demand, microSlots(demand[c]))
		}
		f.slots = f.cap // no region sheds load
		f.solve()
		cost := int64(0)
		for c := range f.x {
			for _, x := range f.x[c] {
				cost += int64(x.Amount) / 1000 * int64(f.cost[c][x.Region])
			}
		}
		least := exact(demand, room, f.cost) / 1000
		if cost < least-least/1000 {
			t.Fatalf("%d is less than the least, %d", cost, least)
		}
		if f.home[0] != f.load[0] {
			moved++
		}
		ours, best = ours+cost, best+least
		worst = max(worst, float64(cost)/float64(least))
	}
	gap := float64(ours)/float64(best) - 1
	t.Logf("%.2f %% more than the best of 1,000 worlds, of which %d were too full for all to go to the nearest; the worst has %.1f %%", 100*gap, moved, 100*(worst-1))
	if gap > 0.01 {
		t.Errorf("%.2f %% more than the best", 100*gap)
	}
}
