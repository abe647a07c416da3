package simulations

import (
	"slices"
	"testing"
	"time"
)

func TestResolverCacheLifetime(t *testing.T) {
	const s = time.Second
	for _, c := range []struct{ ttl, top, floor, want time.Duration }{
		{20 * s, 0, 0, 20 * s}, {20 * s, 5 * s, 0, 5 * s}, {2 * s, 5 * s, 0, 2 * s}, {20 * s, 0, 300 * s, 300 * s}, {400 * s, 0, 300 * s, 400 * s}, {0, 0, 0, 0},
	} {
		r := Resolver{Cap: c.top, Floor: c.floor}
		if got := r.Keeps(c.ttl); got != c.want {
			t.Errorf("%v with cap %v and floor %v: %v, want %v", c.ttl, c.top, c.floor, got, c.want)
		}
	}
	prefetching := Resolver{Prefetch: true}
	if !prefetching.Refreshes(1900*time.Millisecond, 20*s) || prefetching.Refreshes(2*s, 20*s) || new(Resolver).Refreshes(0, 20*s) {
		t.Error("want a refresh only with Prefetch and in the last tenth of the lifetime")
	}
}

// TestServers checks that each server is tried once, nearest first except when exploring.
func TestServers(t *testing.T) {
	for _, c := range []struct {
		nearest, draws, want []int
	}{
		{nil, nil, nil}, {[]int{4}, nil, []int{4}}, {[]int{2, 0, 1}, []int{3}, []int{2, 0, 1}},
		{[]int{2, 0, 1}, []int{0, 1}, []int{1, 2, 0}}, {[]int{2, 0, 1}, []int{0, 0}, []int{0, 2, 1}},
	} {
		draws := c.draws
		got := Servers(c.nearest, func(int) int {
			x := draws[0]
			draws = draws[1:]
			return x
		})
		if !slices.Equal(got, c.want) || len(draws) > 0 {
			t.Errorf("%v with draws %v: %v, want %v", c.nearest, c.draws, got, c.want)
		}
	}
}
