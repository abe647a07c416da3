package clientstats

import (
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

// TestElsewhere: of 100 requests 60 came to eu, 20 of these from a wide network, and 40 to us.
func TestElsewhere(t *testing.T) {
	c := New()
	c.Take(noon, "eu/a", "eu", page(20_000, 0, "10.1.0.0/24", "10.1.1.0/24", "10.2.0.0/16"))
	c.Take(noon.Add(-clients.HalfLife), "us/a", "us", page(80_000, 0, "10.1.0.0/24"))
	for _, tt := range []struct {
		from string
		than core.RegionID
		want float64
	}{
		{"0.0.0.0/0", "ap", 1},
		{"0.0.0.0/0", "eu", 0.4},
		{"10.1.0.0/24", "us", 0.2},
		{"10.1.0.0/24", "ap", 0.6},
		{"10.2.0.0/17", "ap", 0.1},
		{"10.3.0.0/16", "ap", 0},
		{"::/0", "ap", 0},
	} {
		if got := c.elsewhere(noon, netip.MustParsePrefix(tt.from), tt.than)["llama"]; got != tt.want {
			t.Errorf("share of %s outside %s: %g, want %g", tt.from, tt.than, got, tt.want)
		}
	}
	if got := New().elsewhere(noon, netip.MustParsePrefix("0.0.0.0/0"), "eu"); len(got) > 0 {
		t.Errorf("share without requests: %v", got)
	}
}
