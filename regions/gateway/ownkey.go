package gateway

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
)

// ownKeyPath tells the holder of a key about that key.
const ownKeyPath = "/rhumb/key"

// ownKey is the response at ownKeyPath. The use of the team's limits is left out, because it would show that of other keys.
type ownKey struct {
	keylist.Key
	// Used has the fleet's count for the day, the month and each other limit that the whole fleet shares. That for the budget is
	// this month's spending.
	Used       map[string]float64 `json:"used"`
	TeamLimits map[string]float64 `json:"team_limits,omitempty"`
}

// serveOwnKey does not count against the key's limits, so that a holder can see which one it has reached.
func (g *Gateway) serveOwnKey(policy *accessPolicy, inbound *requestState, r *http.Request) error {
	inbound.route.name = routeOwnKey
	switch {
	case policy.keys == nil:
		return &refusal{status: http.StatusNotFound, text: "this gateway requires no API key"}
	case policy.pending:
		return errKeysPending
	}
	if err := g.findKey(policy, inbound, r, takeTicket(r)); err != nil {
		return err
	}
	g.awaitCounts(r.Context(), inbound, true)
	inbound.Header().Set("Cache-Control", "no-store")
	writeJSON(inbound, g.describeOwnKey(policy, inbound, g.opts.Now()))
	return nil
}

func (g *Gateway) describeOwnKey(policy *accessPolicy, inbound *requestState, now time.Time) ownKey {
	key := inbound.key
	own := ownKey{
		Key:        keylist.Describe(key, now),
		Used:       map[string]float64{},
		TeamLimits: keylist.DescribeLimits(policy.book.Teams[key.Team].Limits),
	}
	for _, limit := range g.accounts.Counted(now, accounts.Account{Name: key.ID, Limits: key.Limits}) {
		own.Used[limit.Name] = amountOf(limit)
	}
	return own
}

// amountOf returns the use of a limit in the unit in which operators set it.
func amountOf(limit usage.Limit) float64 {
	if limit.Name == "budget" {
		return float64(limit.Used) / float64(budget.Unit)
	}
	return float64(limit.Used)
}
