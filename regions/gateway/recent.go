package gateway

import (
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// remember adds a request that has ended to the recent ones. keep says whether it gets a record.
func (g *Gateway) remember(inbound *requestState, model string, keep bool) {
	inbound.rec.NoSlot = inbound.route.takesNoSlot()
	inbound.rec.LowPriority = inbound.class == core.ClassLow
	g.recent.Add(&inbound.rec, model, keep)
	g.countUse(inbound, &inbound.rec.Record)
	if inbound.allowance == nil {
		return
	}
	if by := inbound.allowance.By; by.User != "" { // a user at its limit says nothing about the key's
		g.limitedUsers.Note(inbound.rec.Time, userID(by.Name, by.User), by.Limits, true)
		return
	}
	if refused := inbound.allowance.Exceeded != ""; refused || isSubject(inbound.key.ID) {
		g.limitedKeys.Note(inbound.rec.Time, inbound.key.ID, inbound.key.Limits, refused)
	}
	if by := inbound.allowance.By; by.IsTeam {
		g.limitedTeams.Note(inbound.rec.Time, by.Name, by.Limits, true)
	}
}

// isSubject reports whether a key's ID is that of a JSON Web Token's subject.
func isSubject(id string) bool { return strings.Contains(id, ":") }

// Requests returns the recent requests that f selects.
func (g *Gateway) Requests(f usage.Filter) []usage.Request {
	return g.recent.Requests(f, g.namesUnder(g.policy.Load()).BaseOf)
}

// CountConnection adds a connection that a limit has closed or refused to the errors of [Gateway.Activity].
func (g *Gateway) CountConnection(what, limit string) {
	g.recent.CountConnection(g.opts.Now(), usage.Outcome(what), limit)
}

// Activity returns the counts, latencies and errors of the last f.Minutes.
func (g *Gateway) Activity(f usage.Filter) usage.Activity {
	a := g.recent.Activity(f, string(g.opts.Region), g.opts.Now())
	if a.Since.Before(g.started) {
		a.Since = g.started.UTC()
	}
	return a
}
