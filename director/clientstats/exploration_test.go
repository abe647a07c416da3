package clientstats

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestExplorationRepresentsCell checks that a few of c1's 256 networks represent the cell only if exploration sent them,
// even after the cell starts to follow.
func TestExplorationRepresentsCell(t *testing.T) {
	var all, scouts, others []string
	for i := range 256 {
		unit := fmt.Sprintf("10.1.%d.0/24", i)
		if all = append(all, unit); isScout(netip.MustParsePrefix(unit)) {
			scouts = append(scouts, unit)
		} else {
			others = append(others, unit)
		}
	}
	for _, c := range []struct {
		name  string
		rtt   core.Micros
		came  []string
		later []string // a minute after
		after time.Duration
		want  core.Reach
	}{
		{"nobody", 0, nil, nil, 0, core.Reach{}},
		{"some networks arrive without exploration", 9_000, others[:60], nil, 0, core.Reach{RTT: 9_000, Blocks: 32, Others: 128}},
		{"exploration prefixes arrive", 9_000, scouts, nil, 0, core.Reach{RTT: 9_000, Blocks: 256, Tried: true}},
		{"exploration prefixes, then other networks", 9_000, scouts, others[:100], 0, core.Reach{RTT: 9_000, Blocks: 256, Tried: true}},
		{"exploration prefixes without an RTT", 0, scouts, nil, 0, core.Reach{Tried: true}},
		{"only one prefix's resolver sends a client subnet", 9_000, scouts[:1], nil, 0, core.Reach{}},
		{"no more than that one", 9_000, scouts[:1], nil, 2 * time.Hour, core.Reach{Tried: true}},
	} {
		census, there := New(), []string{"eu/a", "us/a"}
		now := noon
		census.Take(now, "eu/a", "eu", page(64_000, 50_000, all...))
		census.Take(now, "us/a", "us", page(64_000, c.rtt, c.came...))
		census.Sum(now, there, home)
		now = now.Add(time.Minute + c.after)
		census.Take(now, "eu/a", "eu", page(64_000, 50_000, all...))
		census.Take(now, "us/a", "us", page(64_000, c.rtt, append(c.came, c.later...)...))
		var got core.Reach
		for _, r := range census.Sum(now, there, home).Reaches {
			if r.Region == "us" {
				got = r
			} else if !r.Scouts {
				t.Errorf("%s: c1 has no exploration prefixes: %+v", c.name, r)
			}
		}
		if got.Cell, got.Region, got.Scouts = "", "", false; got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func isScout(unit netip.Prefix) bool {
	scout, _ := core.Scout(unit)
	return scout
}
