package agent

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/usagefile"
)

// mountRecent adds the routes that describe this agent's pods and recent requests. Operators and directors use the
// same ones, and a director serves their sum under the same paths.
func (a *Agent) mountRecent(handle func(pattern string, h admin.Handler)) {
	route := func(pattern string, respond func(usage.Filter) any) {
		handle(pattern, func(r *http.Request) (any, error) {
			f, err := usage.ParseFilter(r.URL.Query())
			if err != nil {
				return nil, admin.Invalid("%w", err)
			}
			if f.Region != "" && f.Region != string(a.opts.Region) {
				return nil, admin.Invalid("this agent is in region %s; ask a director about %q", a.opts.Region, f.Region)
			}
			return respond(f), nil
		})
	}
	route("GET /api/v1/requests", a.recentRequests)
	route("GET /api/v1/activity", func(f usage.Filter) any { return a.gateway.Activity(f) })
	route("GET /api/v1/uses", a.gateway.Uses)
	route("GET /api/v1/limits", a.keyLimits)
	route("GET /api/v1/keys", a.listKeys)
	route("GET /api/v1/verdicts", a.podVerdicts)
	route("GET /api/v1/backends", func(usage.Filter) any { return a.Backends() })
	handle("POST /api/v1/backends/probe", a.probeBackend)
}

func (a *Agent) recentRequests(f usage.Filter) any {
	all := a.gateway.Requests(f)
	if len(all) == 0 && f.Files && a.opts.Usage.File != "" {
		for _, record := range usagefile.Find(a.opts.Usage.File, f.ID) {
			all = append(all, usage.Request{Record: record, Steps: []usage.Step{}})
		}
		all = f.Select(all)
	}
	if !a.opts.Standalone {
		for i := range all {
			all[i].Agent = a.opts.Gossip.Name
		}
	}
	return usage.Requests{Requests: all}
}

// keyLimits reports the teams, the refused users and the keys that have used tokens here today, or the key that f names.
func (a *Agent) keyLimits(f usage.Filter) any {
	var out usage.Limits
	ids := []string{f.Key}
	if totals, err := a.records.totals(); err != nil {
		out.Warnings = []string{"keys may be missing: " + err.Error()}
	} else if f.Key == "" {
		today := a.opts.Now().UTC().Format(time.DateOnly)
		report, _ := totals.Report(usage.Query{Since: today, Until: today, By: []string{"key"}}) // today is always kept
		for _, row := range report.Rows {
			ids = append(ids, row.Key)
		}
	}
	out.RefusedSince = a.gateway.RefusedSince()
	out.Keys = a.gateway.Limits(f, ids)
	out.Teams = a.gateway.TeamLimits(f)
	var hasAllUsers bool
	if out.Users, hasAllUsers = a.gateway.UserLimits(f); !hasAllUsers {
		out.Warnings = append(out.Warnings, "users may be missing, because too many were refused today")
	}
	return out
}

func (a *Agent) listKeys(f usage.Filter) any {
	list := keylist.Of(a.access.Load().policy.Keys, f.Key, a.opts.Now())
	x := a.access.Load()
	list.GrantTeams = x.grantTeams
	list.SetFileBook(&x.configuredBook)
	list.RegionRules = map[core.RegionID]names.Rules{a.opts.Region: x.ownRules}
	if totals, err := a.records.totals(); err != nil {
		list.Warnings = []string{"the last use of keys is missing: " + err.Error()}
	} else {
		list.SetLastUse(totals)
	}
	return list
}

// regionPod is an element of the response to GET /api/v1/verdicts.
type regionPod struct {
	Region string `json:"region"`
	adminPod
}

// podVerdicts lists the pods, including those that have no model because they have never responded.
func (a *Agent) podVerdicts(f usage.Filter) any {
	pods, listed := a.adminPods(), map[string]bool{}
	for _, p := range pods {
		listed[p.ID] = true
	}
	c := a.catalog.Load()
	for _, p := range c.Pods {
		if !listed[string(p.ID)] {
			pods = append(pods, adminPod{ID: string(p.ID), State: core.PodGone.String(), Verdict: "no-model", Why: a.whyLeftOut(c, p.ID, "")})
		}
	}
	out := []regionPod{}
	for _, p := range pods {
		if p.Verdict == verdict.Dead.String() {
			p.KV = nil // the last reading is out of date
		}
		if f.Model == "" || f.Model == p.Model {
			out = append(out, regionPod{string(a.opts.Region), p})
		}
	}
	return map[string]any{"pods": out}
}
