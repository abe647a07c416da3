package gateway

import (
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/internal/recent"
	"github.com/rhumb-lb/rhumb/regions/quota"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// remember adds a request that has ended to the recent ones. keep says whether it gets a record.
func (g *Gateway) remember(v *requestState, model string, keep bool) {
	v.rec.Aside = v.route.takesNoSlot()
	g.recent.Add(&v.rec, model, keep)
	if v.allowance == nil {
		return
	}
	if refused := v.allowance.Exceeded != ""; refused || isSubject(v.key.ID) {
		g.limitedKeys.Note(v.rec.Time, v.key.ID, v.key.Limits, refused)
	}
}

// isSubject reports whether a key's ID is that of a JSON Web Token's subject.
func isSubject(id string) bool { return strings.Contains(id, ":") }

// Requests returns the recent requests that f selects.
func (g *Gateway) Requests(f usage.Filter) []usage.Request { return g.recent.Requests(f) }

// Activity returns the counts, latencies and errors of the last f.Minutes.
func (g *Gateway) Activity(f usage.Filter) usage.Activity {
	a := g.recent.Activity(f, string(g.opts.Region), g.opts.Now())
	if a.Since.Before(g.started) {
		a.Since = g.started.UTC()
	}
	return a
}

// Limits returns the fleet's use of the limits of the keys with the given IDs, and of those that the gateway has
// refused today or knows from tokens. It skips keys that have no limits or are no longer accepted.
func (g *Gateway) Limits(f usage.Filter, ids []string) []usage.KeyLimits {
	now, d := g.opts.Now(), g.policy.Load()
	out, keys := []usage.KeyLimits{}, g.limitedKeys.Today(now)
	if d.keys == nil {
		return out
	}
	for _, id := range ids {
		if _, noted := keys[id]; !noted {
			keys[id] = recent.Key{}
		}
	}
	for id, key := range keys {
		if !isSubject(id) {
			key.Limits = quota.Limits{}
			if current := d.keys.Named(id); current != nil {
				key.Limits = current.Limits
			}
		}
		if key.Limits != (quota.Limits{}) && (f.Key == "" || f.Key == id) {
			out = append(out, usage.KeyLimits{Key: id, Refused: key.Refused, Limits: listLimits(key.Limits, g.opts.Ledger.Used(now, id))})
		}
	}
	return f.SelectKeys(out)
}

// listLimits returns the limits that are set.
func listLimits(limits, used quota.Limits) []usage.Limit {
	return slices.DeleteFunc([]usage.Limit{
		{Name: "requests_per_minute", Used: used.RequestsPerMinute, Limit: limits.RequestsPerMinute},
		{Name: "concurrent_streams", Used: used.ConcurrentStreams, Limit: limits.ConcurrentStreams},
		{Name: "tokens_per_minute", Used: used.TokensPerMinute, Limit: limits.TokensPerMinute},
		{Name: "tokens_per_day", Used: used.TokensPerDay, Limit: limits.TokensPerDay},
	}, func(l usage.Limit) bool { return l.Limit == 0 })
}
