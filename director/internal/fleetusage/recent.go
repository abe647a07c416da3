package fleetusage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// The methods in this file label each row with the region and name that the director knows its agent by, so that an
// agent cannot report for another.

// Requests returns the fleet's recent requests that f selects. Agents search their files only if none has the ID in memory.
func (c *Collector) Requests(ctx context.Context, f usage.Filter) usage.Requests {
	if f.Files {
		inMemory := f
		inMemory.Files = false
		if found := c.Requests(ctx, inMemory); len(found.Requests) > 0 {
			return found
		}
	}
	replies, warnings := query[usage.Requests](ctx, c, "/api/v1/requests", f)
	all := []usage.Request{}
	for _, r := range replies {
		for _, request := range r.body.Requests {
			request.Region, request.Agent = string(r.from.Region), r.from.Name
			all = append(all, request)
		}
	}
	return usage.Requests{Requests: f.Select(all), Warnings: warnings}
}

// Activity returns the fleet's request counts, latencies and errors.
func (c *Collector) Activity(ctx context.Context, f usage.Filter) usage.Activity {
	replies, warnings := query[usage.Activity](ctx, c, "/api/v1/activity", f)
	var parts []usage.Activity
	since := c.opts.Now().UTC()
	for _, r := range replies {
		for i := range r.body.Models {
			r.body.Models[i].Region = string(r.from.Region)
		}
		for i := range r.body.Causes {
			r.body.Causes[i].Region = string(r.from.Region)
		}
		if parts = append(parts, r.body); r.body.Since.Before(since) {
			since = r.body.Since
		}
	}
	sum := usage.SumActivity(parts)
	for i := range sum.Models {
		sum.Models[i].TTFT.Buckets, sum.Models[i].Took.Buckets = nil, nil
	}
	sum.Since, sum.Warnings = since, warnings
	return sum
}

// Limits returns the keys, teams and users that are closest to their limits.
func (c *Collector) Limits(ctx context.Context, f usage.Filter) usage.Limits {
	replies, warnings := query[usage.Limits](ctx, c, "/api/v1/limits", f)
	var keys, teams, users []usage.KeyLimits
	var since time.Time
	for _, r := range replies {
		if r.body.RefusedSince.After(since) {
			since = r.body.RefusedSince
		}
		for _, w := range r.body.Warnings {
			warnings = append(warnings, fmt.Sprintf("agent %s: %s", r.from.Name, w))
		}
		keys = append(keys, r.body.Keys...)
		teams = append(teams, r.body.Teams...)
		users = append(users, r.body.Users...)
	}
	return usage.Limits{
		Keys: f.SelectKeys(mergeKeys(keys)), Teams: f.SelectKeys(mergeKeys(teams)), Users: f.SelectKeys(mergeKeys(users)),
		RefusedSince: since, Warnings: warnings,
	}
}

// mergeKeys reduces the agents' views of keys, teams or users to one of each.
func mergeKeys(views []usage.KeyLimits) []usage.KeyLimits {
	all, index := []usage.KeyLimits{}, map[[2]string]int{}
	for _, view := range views {
		name := [...]string{cmp.Or(view.Key, view.Team), view.User}
		if at, seen := index[name]; seen {
			mergeKey(&all[at], view)
		} else {
			index[name], all = len(all), append(all, view)
		}
	}
	return all
}

// mergeKey adds another agent's view of a key. Each agent counts its own refusals and waits, but knows the whole fleet's use.
// Where agents differ, the result has the highest use and the lowest limit, at which requests are first refused.
func mergeKey(sum *usage.KeyLimits, other usage.KeyLimits) {
	sum.Refused += other.Refused
	sum.Waiting += other.Waiting
	for _, l := range other.Limits {
		if i := slices.IndexFunc(sum.Limits, func(x usage.Limit) bool { return x.Name == l.Name }); i >= 0 {
			sum.Limits[i].Used, sum.Limits[i].Limit = max(sum.Limits[i].Used, l.Used), min(sum.Limits[i].Limit, l.Limit)
		} else {
			sum.Limits = append(sum.Limits, l)
		}
	}
}

// Verdicts returns the fleet's pods, sorted by region, ID and model.
func (c *Collector) Verdicts(ctx context.Context, f usage.Filter) adminapi.Verdicts {
	replies, warnings := query[adminapi.Verdicts](ctx, c, "/api/v1/verdicts", f)
	views := map[[3]string][]podView{}
	for _, r := range replies {
		for _, p := range r.body.Pods {
			p.Region = string(r.from.Region)
			key := [...]string{p.Region, p.ID, p.Model}
			views[key] = append(views[key], podView{r.from.Name, p})
		}
	}
	out := adminapi.Verdicts{Pods: []adminapi.Pod{}, Warnings: warnings}
	for _, key := range slices.SortedFunc(maps.Keys(views), func(a, b [3]string) int { return slices.Compare(a[:], b[:]) }) {
		out.Pods = append(out.Pods, mergePod(views[key]))
	}
	return out
}

// podView is one agent's view of a pod.
type podView struct {
	agent string
	adminapi.Pod
}

// severity lists the verdicts of pods that get no requests, from the mildest.
var severity = []string{"paused", "failing", "dead"}

// mergePod sums the agents' requests, and keeps the worst verdict. If only some agents have it, the reason names them.
func mergePod(views []podView) adminapi.Pod {
	rank := func(v podView) int { return slices.Index(severity, v.Verdict) }
	worst := slices.MaxFunc(views, func(a, b podView) int { return cmp.Compare(rank(a), rank(b)) })
	pod := worst.Pod
	pod.InFlight, pod.Served, pod.Failed = 0, 0, 0
	var agree []string
	for _, v := range views {
		pod.InFlight += v.InFlight
		pod.Served += v.Served
		pod.Failed += v.Failed
		if rank(v) == rank(worst) {
			agree = append(agree, v.agent)
		}
	}
	if len(agree) < len(views) {
		pod.Why += fmt.Sprintf(" (according to %s only)", strings.Join(agree, ", "))
	}
	return pod
}
