package overview

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// longWait is the shortest expected queue time, in milliseconds, that is reported. Shorter waits occur in every
	// burst.
	longWait = 1000

	// A model's errors in a region are reported from errorRatio of its requests, but not below minErrorRate per
	// second. One failure raises the moving average to 0.2 per second, so a single one is never reported.
	errorRatio   = 0.05
	minErrorRate = 0.25

	// maxPlanAge is the age at which a plan is reported as overdue. Plans are made every second.
	maxPlanAge = 5 * time.Second

	// maxFindings bounds the list when a whole fleet has the same problem.
	maxFindings = 200
)

// findings collects the items that need attention.
type findings []adminapi.Finding

func (f *findings) add(severity adminapi.Severity, region, model, title string, detail ...string) {
	detail = slices.DeleteFunc(detail, func(s string) bool { return s == "" })
	*f = append(*f, adminapi.Finding{Severity: severity, Region: region, Model: model, Title: title, Detail: strings.Join(detail, "\n")})
}

// Attention returns what needs an operator's attention, most severe first. o is an otherwise complete overview of the
// plan t, which was made for cells. others are findings from elsewhere in the director.
func Attention(o *adminapi.Overview, t *director.Table, cells []regions.Cell, others []adminapi.Finding) []adminapi.Finding {
	f := findings{}
	if age := o.Time.Sub(o.Planned); age > maxPlanAge {
		f.add(adminapi.Critical, "", "", fmt.Sprintf("The plan is %s old", age.Round(time.Second)), "The director keeps serving it. Look for planning errors in its log.")
	}
	if len(o.Regions) == 0 {
		f.add(adminapi.Warning, "", "", "No region has reported yet", "Start an agent, or check that agents can reach this director's gossip address.")
	}
	for i := range o.Regions {
		r := &o.Regions[i]
		switch p := t.Place(regions.ID(r.ID)); {
		case p == nil: // the region reported after the plan was made
		case p.Verdict.State == director.Ready:
			f.addReadyRegion(o, r, &p.Verdict)
		default: // the region's other problems follow from its state, or no longer affect clients
			f.add(severityOf(p.Verdict.State), r.ID, "", fmt.Sprintf("%s is %s", r.ID, p.Verdict.State),
				sentence(r.Reason), cmp.Or(describeMoves(o, r.ID, ""), describeNeighbors(t, cells, r)), describeHeadroom(o, r))
		}
	}
	for i := range o.Models {
		f.addModel(&o.Models[i], t.Services[regions.ModelName(o.Models[i].Model)])
	}
	f = append(f, others...)
	if o.Resilience != nil {
		f.addResilience(o.Resilience)
	}
	for _, x := range o.Overrides {
		// A drained region is already listed with its state.
		if p := t.Place(regions.ID(x.Region)); x.Action != "drain" || p == nil || p.Verdict.State != director.Draining {
			f.add(adminapi.Info, x.Region, "", "Override in effect: "+x.Description, fmt.Sprintf("Set by %s: %s", x.Owner, x.Reason))
		}
	}
	return ranked(f)
}

// ranked sorts f by severity, and returns at most maxFindings.
func ranked(f findings) []adminapi.Finding {
	order := []adminapi.Severity{adminapi.Critical, adminapi.Warning, adminapi.Info}
	slices.SortStableFunc(f, func(a, b adminapi.Finding) int {
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
	return f[:min(len(f), maxFindings)]
}

func (f *findings) addReadyRegion(o *adminapi.Overview, r *adminapi.Region, v *director.Verdict) {
	switch {
	case v.Confidence < regions.Whole:
		f.add(adminapi.Warning, r.ID, "", fmt.Sprintf("Only %s of %s's capacity is used", percent(r.Confidence), r.ID), sentence(r.Reason))
	case v.Aside > 0:
		f.add(adminapi.Info, r.ID, "", r.ID+" has recovered", "It gets its clients back gradually, in case it fails again.")
	}
	for _, a := range r.Addresses {
		if a.State != "up" && a.State != "unverified" {
			f.add(adminapi.Warning, r.ID, "", fmt.Sprintf("Address %s of %s is %s", a.Address, r.ID, a.State), sentence(a.Reason))
		}
	}
	if r.Doubt != "" {
		f.add(adminapi.Warning, r.ID, "", "Client RTTs measured in "+r.ID+" are ignored", sentence(r.Doubt))
	}
	for i := range r.Models {
		f.addPool(o, r.ID, &r.Models[i])
	}
}

// addPool reports the problems of one model in a ready region.
func (f *findings) addPool(o *adminapi.Overview, region string, m *adminapi.Model) {
	add := func(title string, detail ...string) { f.add(adminapi.Warning, region, m.Name, title, detail...) }
	switch {
	case m.Pods == 0:
		add(fmt.Sprintf("%s has no pods for %s", region, m.Name), describeMoves(o, region, m.Name))
	case m.Failing == 1:
		add(fmt.Sprintf("%s is failing for %s", region, m.Name),
			"Its pods pass their health checks, but fail or stall requests. Check its last rollout.", describeMoves(o, region, m.Name))
	case m.Wait >= longWait:
		add(fmt.Sprintf("%s is overloaded for %s", region, m.Name),
			fmt.Sprintf("Its queue holds %s, and a new one waits about %.1f s.", plural(int(m.Queued), "request"), m.Wait/1000), describeMoves(o, region, m.Name))
	case m.States.Ejected > 0:
		add(fmt.Sprintf("%s has ejected %s for %s", region, plural(m.States.Ejected, "pod"), m.Name), "The agent's /api/v1/pods gives the reason.")
	case m.Failing > 0:
		f.add(adminapi.Info, region, m.Name, fmt.Sprintf("%s is recovering for %s", region, m.Name), "It gets its requests back gradually, in case it fails again.")
	case m.Slowdown > 0:
		// Slower GPUs are a lasting choice and not a fault, so this is no warning.
		f.add(adminapi.Info, region, m.Name, fmt.Sprintf("%s is slow for %s", region, m.Name),
			fmt.Sprintf("Its first tokens come %.0f ms later than in the fastest region, for like prompts.", m.Slowdown), describeMoves(o, region, m.Name))
	}
	if m.Errors >= minErrorRate && m.Errors >= errorRatio*m.Rate {
		add(fmt.Sprintf("%s of requests for %s fail in %s", percent(m.Errors/max(m.Rate, m.Errors)), m.Name, region))
	}
}

func (f *findings) addModel(m *adminapi.Traffic, s *director.Service) {
	switch {
	case m.Unavailable:
		f.add(adminapi.Critical, "", m.Model, "No region can serve "+m.Model, "Every region that has the model is lost, drained or without pods.")
	case s != nil && !slices.ContainsFunc(s.Supply, func(x director.Supply) bool { return x.Tier <= director.Shaky && x.Failing < regions.Whole }):
		f.add(adminapi.Critical, "", m.Model, m.Model+" is failing in every region", "Clients are routed as usual, since rerouting cannot help.")
	case m.Load > m.Capacity:
		f.add(adminapi.Critical, "", m.Model, "The fleet is overloaded for "+m.Model,
			fmt.Sprintf("%.0f requests are running or queued for %.0f slots. Add pods; rerouting cannot help.", m.Load, m.Capacity))
	}
}

// addResilience reports the models that would not survive the loss of a region, as a single finding.
func (f *findings) addResilience(r *adminapi.Resilience) {
	var names []string
	var worst *adminapi.Loss
	for _, m := range r.Models {
		if !m.Survives && m.Worst != nil {
			names, worst = append(names, m.Model), m.Worst
		}
	}
	switch {
	case len(names) == 1:
		f.add(adminapi.Info, "", names[0], fmt.Sprintf("%s would not survive losing %s", names[0], worst.Region),
			fmt.Sprintf("Add %s in %s.", plural(worst.AddPods, "pod"), cmp.Or(worst.AddIn, "another region")))
	case len(names) > 1:
		f.add(adminapi.Info, "", "", fmt.Sprintf("%d models would not survive losing a region", len(names)), "They are "+list(names)+".")
	}
}

// describeMoves says where the clients nearest to a region are sent instead, for one model or, if model is empty, for
// all. It returns "" if they all stay.
func describeMoves(o *adminapi.Overview, region, model string) string {
	total, to := 0.0, map[string]float64{}
	for _, m := range o.Models {
		for _, x := range m.Moves {
			if x.From == region && (model == "" || m.Model == model) {
				// The constant gives models equal weight in an idle fleet.
				moved := x.Share * (m.Rate + 1e-6)
				total, to[x.To] = total+moved, to[x.To]+moved
			}
		}
	}
	targets := slices.SortedFunc(maps.Keys(to), func(a, b string) int { return cmp.Or(cmp.Compare(to[b], to[a]), cmp.Compare(a, b)) })
	if len(targets) == 0 {
		return ""
	}
	if len(targets) > 1 {
		for i, id := range targets {
			targets[i] = fmt.Sprintf("%s (%s)", id, percent(to[id]/total))
		}
	}
	return "Its clients are sent to " + list(targets) + "."
}

// describeNeighbors says where the clients of the cell nearest to r are sent for its first model. A large fleet needs
// this in place of describeMoves, because many of its regions are not the nearest region of any cell.
func describeNeighbors(t *director.Table, cells []regions.Cell, r *adminapi.Region) string {
	if len(r.Models) == 0 {
		return ""
	}
	m, at := regions.ModelName(r.Models[0].Name), slices.IndexFunc(t.Regions, func(p director.Place) bool { return string(p.ID) == r.ID })
	t = t.At(t.Ruling("", m))
	var nearest director.Split
	least := regions.Micros(math.MaxInt64)
	for _, c := range cells {
		if split, served := t.Split(m, c.ID); served && c.Known && t.Away(m, c.ID)[at] < least {
			nearest, least = split, t.Away(m, c.ID)[at]
		}
	}
	if nearest.Draw == nil {
		return ""
	}
	shares := bucketShares(nearest)
	if shares[at] > 0 {
		return "" // the region still gets clients
	}
	var targets []string
	for _, i := range nearest.Ranked {
		if shares[int(i)] > 0 {
			targets = append(targets, string(t.Regions[i].ID))
		}
	}
	return "Clients near it are sent to " + list(targets) + "."
}

// describeHeadroom says whether the regions in service can carry the models of r.
func describeHeadroom(o *adminapi.Overview, r *adminapi.Region) string {
	var short []string
	var busiest *adminapi.Traffic
	for i := range o.Models {
		m := &o.Models[i]
		switch {
		case !slices.ContainsFunc(r.Models, func(x adminapi.Model) bool { return x.Name == m.Model }):
		case m.Capacity == 0 || m.Load > m.Capacity:
			short = append(short, m.Model)
		case busiest == nil || m.Load/m.Capacity > busiest.Load/busiest.Capacity:
			busiest = m
		}
	}
	switch {
	case len(short) > 0:
		return "The fleet cannot carry the load of " + list(short) + "."
	case busiest != nil:
		return fmt.Sprintf("The fleet can carry the load: the busiest model, %s, uses %s of the capacity in service.", busiest.Model, percent(busiest.Load/busiest.Capacity))
	}
	return ""
}

// list joins up to three items in a sentence, and counts the rest.
func list(items []string) string {
	const most = 3
	if len(items) > most+1 {
		items = append(slices.Clone(items[:most]), fmt.Sprintf("%d more", len(items)-most))
	}
	if last := len(items) - 1; last > 0 {
		return strings.Join(items[:last], ", ") + " and " + items[last]
	}
	return items[0]
}

func percent(fraction float64) string { return fmt.Sprintf("%.0f%%", 100*fraction) }

func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// sentence capitalizes a phrase and ends it with a period.
func sentence(phrase string) string {
	if phrase == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(phrase)
	return string(unicode.ToUpper(first)) + strings.TrimSuffix(phrase[size:], ".") + "."
}
