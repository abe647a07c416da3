package gateway

import (
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// remember adds a request that has ended to the recent ones. keep says whether it gets a record.
func (g *Gateway) remember(v *requestState, model string, keep bool) {
	v.rec.Aside = v.route.takesNoSlot()
	v.rec.LowPriority = v.class == regions.ClassLow
	g.recent.Add(&v.rec, model, keep)
	if v.allowance == nil || v.allowance.By.User != "" { // a user at its limit says nothing about the key's
		return
	}
	if refused := v.allowance.Exceeded != ""; refused || isSubject(v.key.ID) {
		g.limitedKeys.Note(v.rec.Time, v.key.ID, v.key.Limits, refused)
	}
	if by := v.allowance.By; by.IsTeam {
		g.limitedTeams.Note(v.rec.Time, by.Name, by.Limits, true)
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
