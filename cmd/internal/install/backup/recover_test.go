package backup

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

func TestRecoveryLosesNoLaterChange(t *testing.T) {
	now := time.Unix(1e9, 0)
	follow := func(member string, remove bool, earlier ...changeset.Change) changeset.Change {
		c := changeset.Change{Remove: remove}
		c.Follow(earlier, member, now)
		return c
	}
	created := follow("ns1", false)
	limited := follow("ns1", false, created)
	revoked := follow("ns2", true, created)
	for name, c := range map[string]struct {
		offered, own changeset.Change
		want         bool
	}{
		"the same":                      {created, created, true},
		"a later one":                   {limited, created, true},
		"a concurrent revocation":       {revoked, limited, true},
		"none":                          {changeset.Change{}, created, false},
		"an earlier one":                {created, limited, false},
		"one unaware of the revocation": {limited, revoked, false},
	} {
		if got := replaces(c.offered, c.own); got != c.want {
			t.Errorf("offered %s: got %v", name, got)
		}
	}
}
