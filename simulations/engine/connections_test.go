package engine

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// TestKeepAliveClientsReturn checks that clients that never close their connections start in their nearest region
// and return to it after a failover. The far region has plenty of room, so load gives them no reason to.
func TestKeepAliveClientsReturn(t *testing.T) {
	d := parse(t, `
for: 200s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 24}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 2, slots: 24}]}
clients: {places: [{at: GB, weight: 1}], prefixes: 20, sdk: {reuse: 1h}}
load: [{fill: 0.2}]
timeline: [{at: 20s, do: lose-region, region: eu, for: 5s}]
`)
	const us = 1
	r, entries := run(t, d, &Rhumb{}), entriesBySecond(t, d, nil)
	if start := sumEntries(entries, 0, 15); start[us] != 0 {
		t.Errorf("%d requests came to the far region at the start", start[us])
	}
	if far, all := servedBy(r, "us", 30, 60), asked(r, 30, 60); far != all {
		t.Errorf("the far region served %d of %d requests after the failover", far, all)
	}
	if end, errs := sumEntries(entries, 180, 200), failed(r, 30, 200); end[us] != 0 || errs != 0 {
		t.Errorf("%d requests came to the far region at the end, and %d requests failed on the way back", end[us], errs)
	}
}

// entriesBySecond runs a drill of two regions, and counts the requests that clients send to each. It leaves out spillover.
func entriesBySecond(t *testing.T, d *simulations.Drill, begin func(*World)) [][2]int {
	t.Helper()
	entries := make([][2]int, d.For/time.Second)
	var world *World
	hasEntered := map[uint64]bool{}
	_, err := Watch(t.Context(), d, &Rhumb{}, Observer{
		Begin: func(w *World) {
			world = w
			if begin != nil {
				begin(w)
			}
		},
		Reached: func(id uint64, _ *simulations.Load, r *simulations.Region) {
			if second := int(world.Now() / time.Second); !hasEntered[id] && second < len(entries) {
				hasEntered[id] = true
				entries[second][world.byName[r.Name].index]++
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

func sumEntries(entries [][2]int, from, to int) (sum [2]int) {
	for _, second := range entries[from:to] {
		sum[0] += second[0]
		sum[1] += second[1]
	}
	return sum
}

func TestMovedNetworksNarrowScopes(t *testing.T) {
	m := geoMap{moves: []geo.Move{{Unit: netip.MustParsePrefix("1.0.5.0/24"), Cell: "US~west"}}}
	for unit, want := range map[string]string{
		"1.0.5.0/24": "US~west 1.0.5.0/24", "1.0.4.0/24": "US 1.0.4.0/24", "1.0.9.0/24": "US 1.0.8.0/21", "1.0.16.0/24": "US 1.0.16.0/20",
	} {
		p := netip.MustParsePrefix(unit)
		c := m.correct(core.Client{Unit: p, Cell: "US", Scope: netip.PrefixFrom(p.Addr(), blockBits).Masked()})
		if got := string(c.Cell) + " " + c.Scope.String(); got != want {
			t.Errorf("%s: got %s, want %s", unit, got, want)
		}
	}
}
