package fleetusage

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// Uses returns what the fleet's requests have needed within a period, and a warning for each agent that is missing. An agent
// with too long a response makes the list incomplete; the others can be asked again.
func (c *Collector) Uses(ctx context.Context, period time.Duration) (all requirements.List, warnings []string) {
	replies, warnings := query[requirements.List](ctx, c, "/api/v1/uses", usage.Filter{Limit: 1, Minutes: int(period.Minutes())})
	all.Incomplete = slices.ContainsFunc(warnings, func(w string) bool { return strings.HasSuffix(w, errInvalidReply.Error()) })
	for _, r := range replies {
		all.Rows = append(all.Rows, r.body.Rows...)
		all.Incomplete = all.Incomplete || r.body.Incomplete
	}
	return all, warnings
}
