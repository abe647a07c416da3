// Package regionloss decides whether the regions that remain after a loss can carry a model's load. [Judge] gives the verdict
// of What if, the alert, the check before a drain, and drills. It performs no I/O.
//
// A [Demand] computes the capacity that each region needs so that the load still fits after the loss of any one region. Its
// regions are indices, and all its amounts are in one unit, such as slots. It tries each loss in turn. Load that the surviving
// regions cannot hold goes to the smallest of them, until they are as large as the next. That keeps the total low, because
// the spare capacity must replace only the largest region.
package regionloss

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Outcome is a verdict in a word. A greater one is worse.
type Outcome uint8

// The outcomes.
const (
	Yes Outcome = iota
	Unproven
	No
)

// Case is one model after a loss.
type Case struct {
	Model string
	// Rate is in requests per second. Running is the slots in use, and Contexts the tokens that conversations keep in caches.
	// Each is 0 if unknown.
	Rate, Running, Contexts float64
	// Uses divide the load by the regions that can serve it. Accepted names those that may be lost with their region.
	Uses     []requirements.Use
	Accepted []string
	// Unrecorded lists single copies of which it is not known whether clients use them.
	Unrecorded []requirements.Use
	// Regions are those that remain, and Lost the others that were in service.
	Regions []Region
	Lost    []string
	// Objective bounds the p99 of the time to the first token, in seconds. It is 0 if the caller simulates that, or knows none.
	// Variation is the squared coefficient of variation of the requests' durations.
	Objective, Variation float64
	// Guesses say why the regions' throughput may be wrong in either direction.
	Guesses []string
	// Evidence is what the caller has found by planning or simulating the loss.
	Evidence []Finding
}

// Region describes all of a model's pods in one region.
type Region struct {
	Name                           string
	Pods                           int
	Throughput, Slots, CacheTokens Amount
	// ProvenCache is the tokens that the caches are known to hold. CacheTokens is the best guess, or unproven if there is none.
	ProvenCache float64
	// IsShared means that Throughput is what remains when the pods also serve other models.
	IsShared bool
	// Running is the requests that the pods run at once at Throughput, and FirstToken the p99 then, in seconds. Only an
	// Objective needs them.
	Running, FirstToken float64
}

// Amount is what a region is known to have. Unproven means that it may have more.
type Amount struct {
	Known    float64
	Unproven bool
	// Ceiling, unless it is 0, is the factor by which an unproven amount may exceed Known.
	Ceiling float64
}

// Finding is one reason for a verdict.
type Finding struct {
	Outcome Outcome
	Reason  string
	// Excess is the fraction of the load for which there is certainly no room. AddPods in AddIn would make room.
	Excess  float64
	AddPods int
	AddIn   string
}

// Verdict says whether a model survives.
type Verdict struct {
	Outcome Outcome
	// Reasons has the weightiest first, and is never empty.
	Reasons []string
	// Load is the worst finding about the load that still has a region.
	Load Finding
	// IsShort means that the regions have not shown enough of some resource.
	IsShort bool
	// IsClose means that they have enough of each, but that requests may wait too long.
	IsClose bool
	// LacksCacheProof means that the caches may be too small, although nothing shows that they are.
	LacksCacheProof bool
	// CacheFill is the share of the remaining caches that conversations need, or 0 if that is unknown.
	CacheFill float64
}

// Judge returns the verdict.
func Judge(c *Case) Verdict {
	var out Verdict
	for _, u := range c.Uses {
		if c.strands(&u) && !slices.Contains(c.Accepted, u.Name) {
			out.Outcome = No
			out.Reasons = append(out.Reasons, OnlyIn(&u))
		}
	}
	parts := c.Parts()
	var findings []Finding
	for _, r := range c.resources() {
		if f := r.judge(c, parts); f.Outcome != Yes {
			out.IsShort = true
			findings = append(findings, f)
		}
	}
	if f := c.judgeWaits(parts); f.Outcome != Yes && !out.IsShort {
		out.IsClose = true
		findings = append(findings, f)
	}
	if f := c.judgeCacheProof(parts); f.Outcome != Yes {
		out.LacksCacheProof = true
		findings = append(findings, f)
	}
	findings = append(findings, c.Evidence...)
	for _, guess := range c.Guesses {
		findings = append(findings, Finding{Outcome: Unproven, Reason: mark.Name(c.Model) + ": " + guess})
	}
	slices.SortStableFunc(findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(b.Outcome, a.Outcome), cmp.Compare(b.AddPods, a.AddPods))
	})
	if len(findings) > 0 {
		out.Load = findings[0]
	}
	out.Outcome = max(out.Outcome, out.Load.Outcome)
	for _, f := range findings {
		out.Reasons = append(out.Reasons, f.Reason)
	}
	if at := slices.IndexFunc(c.Unrecorded, func(u requirements.Use) bool { return c.strands(&u) }); at >= 0 {
		u := &c.Unrecorded[at]
		out.Outcome = max(out.Outcome, Unproven)
		out.Reasons = append(out.Reasons, fmt.Sprintf("no other region serves %s as %s does, and it is not recorded whether clients depend on that", mark.Name(u.Name), mark.Name(u.Regions[0])))
	}
	if len(out.Reasons) == 0 {
		out.Reasons = []string{c.describeRoom(parts)}
	}
	if caches := c.total(cacheTokensOf); caches.Known > 0 && !caches.Unproven {
		out.CacheFill = c.Contexts * shareOf(parts) / caches.Known
	}
	return out
}

// OnlyIn says that a use depends on its regions.
func OnlyIn(u *requirements.Use) string {
	return fmt.Sprintf("%s runs only in %s, and needs pods in another region", u.What, mark.List(u.Regions))
}

// strands reports whether the loss takes a use's last region.
func (c *Case) strands(u *requirements.Use) bool {
	wasServed := slices.ContainsFunc(c.Lost, func(region string) bool { return slices.Contains(u.Regions, region) })
	return wasServed && len(c.indices(u)) == 0
}

// without begins a sentence about the loss.
func (c *Case) without() string {
	if len(c.Lost) == 0 {
		return ""
	}
	return "without " + mark.List(c.Lost) + ", "
}

func (c *Case) describeRoom(parts []Part) string {
	throughput := c.total(throughputOf).Known
	if c.Rate == 0 || throughput == 0 {
		return c.without() + "the pods of " + mark.Name(c.Model) + " have room for the load"
	}
	return fmt.Sprintf("%sthe pods of %s can complete %.1f requests a second%s, and the load is %.1f", c.without(), mark.Name(c.Model), throughput, c.turns(), c.Rate*shareOf(parts))
}

// turns qualifies a throughput that rests on shared pods.
func (c *Case) turns() string {
	if slices.ContainsFunc(c.Regions, func(r Region) bool { return r.IsShared }) {
		return " if they take turns with their other models"
	}
	return ""
}
