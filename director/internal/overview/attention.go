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
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// longWait is the shortest expected queue time, in milliseconds, that is reported. Shorter waits occur in every
	// burst.
	longWait = 1000
	// standingWait is the one from which a queue is no burst, and another order is suggested.
	standingWait = 5000

	// A model's errors in a region are reported from errorRatio of its requests, but not below minErrorRate per
	// second. One failure raises the moving average to 0.2 per second, so a single one is never reported.
	errorRatio   = 0.05
	minErrorRate = 0.25

	// podsDownRatio is the share of a model's pods from which those that are down are a warning. A rollout or an
	// autoscaler usually has fewer starting at once.
	podsDownRatio = 0.25

	// returnNotice is how long before a retired model would return that becomes a warning.
	returnNotice = 7 * 24 * time.Hour

	// maxPlanAge is the age at which a plan is reported as overdue. Plans are made every second.
	maxPlanAge = 5 * time.Second

	// maxFindings bounds the list when a whole fleet has the same problem.
	maxFindings = 200
)

// findings collects the items that need attention.
type findings []adminapi.Finding

// scope is what a finding concerns.
type scope struct {
	region, model string
	rate          float64   // requests per second
	since         time.Time // zero if unknown
}

func (f *findings) add(k Kind, severity adminapi.Severity, of scope, title string, detail ...string) {
	detail = slices.DeleteFunc(detail, func(s string) bool { return s == "" })
	x := k.Finding(severity, title, strings.Join(detail, "\n"))
	x.Region, x.Model, x.Rate, x.Since = of.region, of.model, round(of.rate), of.since
	*f = append(*f, x)
}

// Attention returns what needs an operator's attention, most harmful first. o is an otherwise complete overview of the
// plan t, which was made for cells. others are findings from elsewhere in the director.
func Attention(o *adminapi.Overview, t *director.Table, cells []core.Cell, others []adminapi.Finding) []adminapi.Finding {
	f := findings{}
	if age := o.Time.Sub(o.Planned); age > maxPlanAge {
		f.add(planStale, adminapi.Critical, scope{since: o.Planned}, fmt.Sprintf("The plan is %s old", age.Round(time.Second)),
			"The director keeps serving it. Look for planning errors in its log.")
	}
	if len(o.Regions) == 0 {
		f.add(noRegion, adminapi.Critical, scope{}, "No region has reported yet", "Start an agent, or check that agents can reach this director's gossip address.")
	}
	for i := range o.Regions {
		f.addRegion(o, t, cells, &o.Regions[i])
	}
	for i := range o.Models {
		f.addModel(o, &o.Models[i], t)
	}
	f = append(f.withoutAliases(o), others...)
	f = append(f, Providers(o.Providers)...)
	if o.Resilience != nil {
		f.addResilience(o.Resilience, o.Aliases)
	}
	f.addOverrides(o, t)
	return ranked(f)
}

// withoutAliases drops the findings about aliases, which repeat those about their models.
func (f *findings) withoutAliases(o *adminapi.Overview) findings {
	return slices.DeleteFunc(*f, func(x adminapi.Finding) bool { return o.Aliases[x.Model] != "" })
}

func (f *findings) addRegion(o *adminapi.Overview, t *director.Table, cells []core.Cell, r *adminapi.Region) {
	p := t.Place(core.RegionID(r.ID))
	if p == nil {
		return // the region reported after the plan was made
	}
	of, state := scope{region: r.ID}, p.Verdict.State
	for _, m := range requestedModels(r) {
		of.rate += m.Rate
		f.addErrors(o, r.ID, m) // clients reach a region in any state
	}
	if state == director.Ready {
		f.addReadyRegion(of, r, &p.Verdict)
	} else {
		kind, advice := regionDegraded, ""
		switch drain := t.Orders.Drained(p.ID); {
		case state == director.Lost:
			kind, of.since = regionLost, o.Time.Add(-time.Duration(r.StatusAge*float64(time.Millisecond)))
		case r.LastingDrain && r.Stale:
			kind, advice = regionDraining, "It sends no status, and is forgotten after a day of silence."
		case drain != nil:
			kind, of.since = regionDraining, drain.At.Time()
			if r.Stale {
				advice = "It sends no status, and counts as lost when the drain ends. If it is gone for good, run " + mark.Name("rhumb retire region "+r.ID) + "."
			}
		case state == director.Draining || state == director.Leaving:
			kind = regionDraining
		}
		f.add(kind, severityOf(state), of, fmt.Sprintf("%s is %s", mark.Name(r.ID), state),
			sentence(r.Reason), cmp.Or(describeMoves(o, r.ID, ""), describeNeighbors(t, cells, r)), describeHeadroom(o, r), advice)
	}
	// The pools of other regions get no clients, and stale figures may be wrong.
	if (state == director.Ready || state == director.Degraded && p.Verdict.Confidence > 0) && !r.Stale {
		for i := range r.Models {
			f.addPool(o, r.ID, &r.Models[i])
		}
	}
}

func (f *findings) addReadyRegion(of scope, r *adminapi.Region, v *director.Verdict) {
	switch {
	case v.Confidence < core.Whole:
		f.add(regionDegraded, adminapi.Warning, of, fmt.Sprintf("Only %s of the capacity of %s is used", percent(r.Confidence), mark.Name(r.ID)), sentence(r.Reason))
	case v.Aside > 0:
		f.add(recovering, adminapi.Info, of, mark.Name(r.ID)+" has recovered", "It gets its clients back gradually, in case it fails again.")
	}
	if len(r.Models) == 0 {
		f.add(noPods, adminapi.Warning, of, mark.Name(r.ID)+" has no model", "Its agents have found no pod that lists one.")
	}
	for _, a := range r.Addresses {
		if a.State != "up" && a.State != "unverified" {
			f.add(addressDown, adminapi.Warning, of, fmt.Sprintf("Address %s of %s is %s", a.Address, mark.Name(r.ID), a.State), sentence(a.Reason))
		}
	}
	if r.Doubt != "" {
		f.add(rttsIgnored, adminapi.Warning, of, "Client RTTs measured in "+mark.Name(r.ID)+" are ignored", sentence(r.Doubt))
	}
}

// addPool reports the problems of one model in a region that gets clients.
func (f *findings) addPool(o *adminapi.Overview, region string, m *adminapi.Model) {
	of := scope{region: region, model: m.Name, rate: m.Rate}
	add := func(k Kind, severity adminapi.Severity, problem string, detail ...string) {
		f.add(k, severity, of, fmt.Sprintf("%s %s for %s", describePlace(o, region), problem, mark.Name(m.Name)), append(detail, describeMoves(o, region, m.Name))...)
	}
	switch {
	case m.Pods == 0:
		add(noPods, adminapi.Warning, "has no pods")
		return
	case m.Failing == 1:
		add(poolFailing, adminapi.Warning, "is failing", "Its pods pass their health checks, but fail or stall requests. Check its last rollout.")
		return
	case m.Wait >= longWait:
		add(poolOverloaded, adminapi.Warning, "is overloaded", describeQueue(m), describeFlood(o, poolKey{m.Name, region}))
	case m.Failing >= float64(evict.SilentShare)/float64(core.Whole):
		add(poolSlow, adminapi.Info, "is silent", "Its pods hold requests and send nothing. They are busy, or have stalled.")
	case m.HeldDown > 0:
		add(recovering, adminapi.Info, "is held down", fmt.Sprintf("Its pods have crashed %d times. It gets its clients back gradually.", m.Crashes))
	case m.Failing > 0:
		add(recovering, adminapi.Info, "is recovering", "It gets its requests back gradually, in case it fails again.")
	case m.Slowdown > 0:
		// Slower GPUs are a lasting choice and not a fault, so this is no warning.
		add(poolSlow, adminapi.Info, "is slow", describeSlowdown(m.Slowdown))
	}
	f.addCaches(o, of, m)
	if down := m.States.Gone + m.States.Ejected; down > 0 {
		severity, all := adminapi.Warning, down+m.Pods
		if m.States.Ejected == 0 && float64(down) < podsDownRatio*float64(all) {
			severity = adminapi.Info
		}
		f.add(podsDown, severity, of, fmt.Sprintf("%s has %d of %d pods down for %s", describePlace(o, region), down, all, mark.Name(m.Name)))
	}
}

func describeQueue(m *adminapi.Model) string {
	holds := "Its queue holds " + plural(int(m.Queued), "request")
	if m.Wait < standingWait {
		return fmt.Sprintf("%s, and a new one waits about %.1f s.", holds, m.Wait/1000)
	}
	return fmt.Sprintf("%s, or about %.0f s of work.\n", holds, m.Wait/1000) +
		"If they are from interactive users, queue_order: newest keeps most of them fast. Set it in " + settingsfile.OfModels + "."
}

func (f *findings) addErrors(o *adminapi.Overview, region string, m *adminapi.Model) {
	if m.Errors >= minErrorRate && m.Errors >= errorRatio*m.Rate {
		f.add(requestErrors, adminapi.Critical, scope{region: region, model: m.Name, rate: m.Rate},
			fmt.Sprintf("%s of requests for %s fail in %s", percent(m.Errors/max(m.Rate, m.Errors)), mark.Name(m.Name), describePlace(o, region)))
	}
}

func (f *findings) addModel(o *adminapi.Overview, m *adminapi.Traffic, t *director.Table) {
	of, s := scope{model: m.Model, rate: m.Rate}, t.Services[core.ModelName(m.Model)]
	name := mark.Name(m.Model)
	retire := "If it was removed on purpose, " + mark.Name("rhumb retire model "+m.Model) + " also removes its DNS name."
	switch {
	case m.Missed:
		f.add(modelUnlisted, adminapi.Critical, of, "No region lists "+name+", which clients were using", "Restore its pods or its entry in agent.models.", retire)
	case m.Unlisted:
		f.add(modelUnlisted, adminapi.Info, of, "No region lists "+name, retire)
	case m.Unavailable && isServedWhileDrained(o.Regions, m.Model):
		f.add(modelUnavailable, adminapi.Warning, of, "Only drained regions serve "+name, "Its requests will fail if you stop their pods.")
	case m.Unavailable:
		f.add(modelUnavailable, adminapi.Critical, of, "No region can serve "+name, "Every region that has the model is lost, drained or without pods.")
	case s == nil:
	case !isReachable(t, s):
		f.add(modelUnreachable, adminapi.Critical, of, "No region with "+name+" answers this director", "Clients are still sent to them, and may not get through either.")
	case !slices.ContainsFunc(s.Supply, func(x director.Supply) bool { return x.Tier <= director.Shaky && x.Failing < core.Whole }):
		f.add(modelFailing, adminapi.Critical, of, name+" is failing in every region", "Clients are routed as usual, since rerouting cannot help.")
	case m.Load-lowQueued(o, m.Model) > m.Capacity:
		remedy := "Add pods; rerouting cannot help."
		if flood := describeFlood(o, poolKey{model: m.Model}); flood != "" {
			remedy = flood + "\nIf that load is wanted, add pods; rerouting cannot help."
		}
		f.add(fleetOverloaded, adminapi.Critical, of, "The fleet is overloaded for "+name,
			describeExcess(o, m)+" "+remedy)
	}
}

// describePlace names a region in a sentence.
func describePlace(o *adminapi.Overview, region string) string {
	if o.Standalone {
		return "this gateway"
	}
	return mark.Name(region)
}

// lowQueued returns how many of a model's requests wait by choice.
func lowQueued(o *adminapi.Overview, model string) (count float64) {
	for _, m := range pools(o, model) {
		count += float64(m.LowQueued)
	}
	return count
}

func describeExcess(o *adminapi.Overview, m *adminapi.Traffic) string {
	for _, pool := range pools(o, m.Model) {
		if pool.Proven != nil {
			return fmt.Sprintf("%.0f requests are running or queued, and the size of the pods is not yet known.", m.Load)
		}
	}
	return fmt.Sprintf("%.0f requests are running or queued for %.0f slots.", m.Load, m.Capacity)
}

// pools returns a model's status in each region that reports, by the region's name.
func pools(o *adminapi.Overview, model string) map[string]*adminapi.Model {
	all := map[string]*adminapi.Model{}
	for _, r := range o.Regions {
		i := slices.IndexFunc(r.Models, func(m adminapi.Model) bool { return m.Name == model })
		if i >= 0 && r.Heard != "not" {
			all[r.ID] = &r.Models[i]
		}
	}
	return all
}

// isServedWhileDrained reports whether a drained region is up and has working pods for a model.
func isServedWhileDrained(all []adminapi.Region, model string) bool {
	return slices.ContainsFunc(all, func(r adminapi.Region) bool {
		works := slices.ContainsFunc(r.Models, func(m adminapi.Model) bool { return m.Name == model && m.Pods > 0 && m.Failing < 1 })
		return works && r.State == director.Draining.String() && r.Heard != "not"
	})
}

// isReachable reports whether the director reaches any region that has pods for a service.
func isReachable(t *director.Table, s *director.Service) bool {
	for i, have := range s.Supply {
		if v := &t.Regions[i].Verdict; have.Tier <= director.Shaky && v.Confidence > 0 && v.State != director.Lost {
			return true
		}
	}
	return false
}

// Hosts reports the configured names whose clients cannot be served, although no model's finding says so.
func Hosts(t *director.Table, view *roster.View, hosts []director.Host) []adminapi.Finding {
	var f findings
	for _, h := range hosts {
		planned := view.Plan(h.Model)
		of, own, fleet := scope{model: string(h.Model)}, t.At(h.Label).Services[planned], t.Services[planned]
		switch {
		case fleet == nil && h.Model != core.Apex:
			f.add(ZoneMistake, adminapi.Warning, of, fmt.Sprintf("Host %s names the model %s, which no region has", mark.Name(h.Label), mark.Name(h.Model)), "Its lookups fail.")
		case fleet != nil && own != nil && isUnavailable(own) && !isUnavailable(fleet):
			f.add(hostUnavailable, adminapi.Critical, of, "No allowed region can serve the host "+mark.Name(h.Label),
				"Every region that its rules allow is lost, drained or without pods.")
		}
	}
	return f
}

// Providers reports the models that hosted providers do not serve.
func Providers(hosted []backends.Backend) []adminapi.Finding {
	var f findings
	for _, b := range hosted {
		if b.State != backends.Serving && b.State != backends.Unproven {
			f.add(providerFailing, adminapi.Warning, scope{}, fmt.Sprintf("Provider %s is %s for %s", mark.Name(b.Provider), b.State, mark.Name(b.Model)), b.LastError)
		}
	}
	slices.SortStableFunc(f, func(a, b adminapi.Finding) int { return cmp.Compare(a.Title, b.Title) })
	return slices.CompactFunc(f, func(a, b adminapi.Finding) bool { return a.Title == b.Title })
}

// addResilience reports the models that would not survive the loss of a region, as a single finding.
func (f *findings) addResilience(r *adminapi.Resilience, aliases map[string]string) {
	var names []string
	var worst *adminapi.Loss
	for _, m := range r.Models {
		if len(m.Needs) > 0 && aliases[m.Model] == "" {
			names, worst = append(names, m.Model), m.Worst
		}
	}
	switch {
	case len(names) == 1:
		place := "another region"
		if worst.AddIn != "" {
			place = mark.Name(worst.AddIn)
		}
		remedy := fmt.Sprintf("Add %s in %s.", plural(worst.AddPods, "pod"), place)
		if worst.AddPods == 0 {
			remedy = "That is because " + worst.Reason + "."
		}
		f.add(noFailover, adminapi.Info, scope{model: names[0]}, fmt.Sprintf("%s would not survive losing %s", mark.Name(names[0]), mark.Name(worst.Region)), remedy)
	case len(names) > 1:
		f.add(noFailover, adminapi.Info, scope{}, fmt.Sprintf("%d models would not survive losing a region", len(names)), "They are "+mark.List(names)+".")
	}
}

// addOverrides lists the operators' overrides, and the retired models that would return.
func (f *findings) addOverrides(o *adminapi.Overview, t *director.Table) {
	for _, x := range t.Orders.Holds {
		// A drained region is already listed with its state.
		if p := t.Place(x.Region); !x.Retires() && (x.Do != override.Drain || p == nil || p.Verdict.State != director.Draining) {
			f.add(overrideActive, adminapi.Info, scope{region: string(x.Region), since: x.At.Time()}, "Override in effect: "+x.String(), "Set "+x.By())
		}
	}
	for _, x := range o.Retired {
		if len(x.Regions) == 0 {
			continue
		}
		severity := adminapi.Info
		if x.Expires.Sub(o.Time) < returnNotice {
			severity = adminapi.Warning
		}
		f.add(modelRetired, severity, scope{model: x.Model, since: x.Since}, fmt.Sprintf("%s is retired, but remains in %s", mark.Name(x.Model), mark.List(x.Regions)),
			"Remove its pods, its routes and its entry in agent.models, or it returns on "+x.Expires.UTC().Format(time.DateOnly)+".")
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
	parts := mark.Names(targets)
	if len(targets) > 1 {
		for i, id := range targets {
			parts[i] += " (" + percent(to[id]/total) + ")"
		}
	}
	return "Its clients are sent to " + mark.Join(parts) + "."
}

// describeNeighbors says where the clients of the cell nearest to r are sent for its first model. A large fleet needs
// this in place of describeMoves, because many of its regions are not the nearest region of any cell.
func describeNeighbors(t *director.Table, cells []core.Cell, r *adminapi.Region) string {
	if len(r.Models) == 0 {
		return ""
	}
	m, at := core.ModelName(r.Models[0].Name), slices.IndexFunc(t.Regions, func(p director.Place) bool { return string(p.ID) == r.ID })
	t = t.At(t.Ruling("", m))
	var nearest director.Split
	least := core.Micros(math.MaxInt64)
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
	return "Clients near it are sent to " + mark.List(targets) + "."
}

// describeHeadroom says whether the regions in service can carry the models of r.
func describeHeadroom(o *adminapi.Overview, r *adminapi.Region) string {
	var short []string
	var busiest *adminapi.Traffic
	for i := range o.Models {
		m := &o.Models[i]
		switch {
		case o.Aliases[m.Model] != "", !slices.ContainsFunc(r.Models, func(x adminapi.Model) bool { return x.Name == m.Model }):
		case m.Capacity == 0 || m.Load > m.Capacity:
			short = append(short, m.Model)
		case busiest == nil || m.Load/m.Capacity > busiest.Load/busiest.Capacity:
			busiest = m
		}
	}
	switch {
	case len(short) > 0:
		return "The fleet cannot carry the load of " + mark.List(short) + "."
	case busiest != nil && hasUnprovenPods(o, r):
		return "It is unproven that the other regions can carry the load, because the size of their pods is not yet known."
	case busiest != nil:
		return fmt.Sprintf("The fleet can carry the load: the busiest model, %s, uses %s of the capacity in service.", mark.Name(busiest.Model), percent(busiest.Load/busiest.Capacity))
	}
	return ""
}

// hasUnprovenPods reports whether another region's slots for one of r's models are a guess.
func hasUnprovenPods(o *adminapi.Overview, r *adminapi.Region) bool {
	isGuessed := func(m adminapi.Model) bool {
		return m.Proven != nil && slices.ContainsFunc(r.Models, func(own adminapi.Model) bool { return own.Name == m.Name })
	}
	return slices.ContainsFunc(o.Regions, func(other adminapi.Region) bool {
		return other.ID != r.ID && slices.ContainsFunc(other.Models, isGuessed)
	})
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

// describeSlowdown explains a slowdown, which is not a time that a client would measure: it may stand for a part of a longer response.
func describeSlowdown(millis float64) string {
	return fmt.Sprintf("Its first tokens or whole responses are slow for like requests, so it counts as %.0f ms farther from its clients.", millis)
}
