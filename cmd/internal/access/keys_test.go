package access

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestACapThatOneUserCanUseUpCausesAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		userFrom               string
		before, after, perUser int64
		warnings               int
	}{
		"users without a cap":     {userFrom: "body", after: 12, warnings: 1},
		"users with the same cap": {userFrom: "body", after: 12, perUser: 12, warnings: 1},
		"users with a lower cap":  {userFrom: "body", after: 12, perUser: 4},
		"an unchanged cap":        {userFrom: "body", before: 12, after: 12},
		"a removed cap":           {userFrom: "body", before: 12},
		"no users":                {after: 12},
	} {
		before := keyring.Key{UserFrom: c.userFrom}
		before.Limits.ConcurrentStreams = c.before
		after := before
		after.Limits.ConcurrentStreams = c.after
		after.UserLimits.ConcurrentStreams = c.perUser
		if got := capWarnings(&before, &after); len(got) != c.warnings {
			t.Errorf("%s: got %q, want %d warnings", name, got, c.warnings)
		}
	}
}
