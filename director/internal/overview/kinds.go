package overview

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Kind is a class of findings that share a cause and a remedy.
type Kind int

// The kinds, most harmful first: requests that fail, then lost capacity, then problems that may lead to either.
const (
	noRegion Kind = iota
	modelUnavailable
	modelUnlisted
	hostUnavailable
	modelUnreachable
	modelFailing
	fleetOverloaded
	requestErrors
	planStale
	regionLost
	CutOff
	cachesOverflow
	poolOverloaded
	poolFailing
	noPods
	regionDegraded
	podsDown
	podErrors
	providerFailing
	addressDown
	DirectorDown
	AccessDrift
	Unenforced
	WeightsDiffer
	ZoneMistake
	LookupFailing
	CertificateDue
	linkFailing // the first kind that members report about themselves
	outputFailing
	discoveryFailing
	configRejected
	billingProblem
	memberProblem // the last, which stands for all others
	rttsIgnored
	unlocated
	regionDraining
	poolSlow
	recovering
	noFailover
	modelRetired
	overrideActive
)

// runbook is the page that findings link to.
const runbook = "https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md"

// otherFindings is the runbook's section on the findings that have no alert.
const otherFindings = "findings-without-an-alert"

var kinds = [...]struct {
	name   string // in the admin API
	anchor string // in the runbook
	// byTitle is set if findings of the kind have subjects besides a region and a model, which only the title names.
	byTitle bool
}{
	noRegion:         {"no-region", "rhumbnodirector", false},
	modelUnavailable: {"model-unavailable", "rhumbnopods", false},
	modelUnlisted:    {"model-unlisted", otherFindings, false},
	hostUnavailable:  {"host-unavailable", otherFindings, true},
	modelUnreachable: {"model-unreachable", "rhumbregiondegraded", false},
	modelFailing:     {"model-failing", "rhumbmodelfailing", false},
	fleetOverloaded:  {"fleet-overloaded", "rhumbhighttft", false},
	requestErrors:    {"errors", "rhumbhigherrorrate", false},
	planStale:        {"plan-stale", "rhumbdaemonstalled", false},
	regionLost:       {"region-lost", "rhumbregionlost", false},
	CutOff:           {"cut-off", "rhumbdirectorcutoff", false},
	cachesOverflow:   {"cache-overflow", "contexts-no-longer-fit", false},
	poolOverloaded:   {"overloaded", "rhumbhighttft", false},
	poolFailing:      {"failing", "rhumbmodelfailing", false},
	noPods:           {"no-pods", "rhumbnopods", false},
	regionDegraded:   {"region-degraded", "rhumbregiondegraded", false},
	podsDown:         {"pods-down", "rhumbpodsdown", false},
	podErrors:        {"pod-errors", "a-pod-keeps-failing", true},
	providerFailing:  {"provider", "rhumbproviderfailing", true},
	addressDown:      {"address", otherFindings, true},
	DirectorDown:     {"director-down", otherFindings, true},
	AccessDrift:      {"access-drift", "rhumbaccessdiffers", true},
	Unenforced:       {"geography", otherFindings, true},
	WeightsDiffer:    {"weights", otherFindings, true},
	ZoneMistake:      {"zone", otherFindings, true},
	LookupFailing:    {"lookup", otherFindings, true},
	CertificateDue:   {"certificate", "rhumbcertificateexpiring", true},
	linkFailing:      {diagnostics.Link, otherFindings, true},
	outputFailing:    {diagnostics.Output, "rhumboutputfailing", true},
	discoveryFailing: {diagnostics.Discovery, "rhumbdiscoveryfailing", true},
	configRejected:   {diagnostics.Config, "rhumbreloadrefused", true},
	billingProblem:   {diagnostics.Billing, otherFindings, true},
	memberProblem:    {diagnostics.Other, otherFindings, true},
	rttsIgnored:      {"rtts-ignored", otherFindings, false},
	unlocated:        {"unlocated", otherFindings, false},
	regionDraining:   {"region-draining", otherFindings, false},
	poolSlow:         {"slow", "rhumbhighttft", false},
	recovering:       {"recovering", otherFindings, false},
	noFailover:       {"no-failover", "rhumbnofailovercapacity", false},
	modelRetired:     {"model-retired", otherFindings, false},
	overrideActive:   {"override", otherFindings, true},
}

var kindByName = func() map[string]Kind {
	out := map[string]Kind{}
	for k, x := range kinds {
		out[x.name] = Kind(k)
	}
	return out
}()

// Finding returns a finding of this kind.
func (k Kind) Finding(severity adminapi.Severity, title, detail string) adminapi.Finding {
	return adminapi.Finding{Kind: kinds[k].name, Severity: severity, Title: title, Detail: detail, Runbook: runbook + "#" + kinds[k].anchor}
}

// Warnings returns one finding of this kind for each text.
func (k Kind) Warnings(texts []string) (out []adminapi.Finding) {
	for _, text := range texts {
		out = append(out, k.Finding(adminapi.Warning, text, ""))
	}
	return out
}

// ranked sorts f by harm, and returns at most maxFindings.
func ranked(f findings) []adminapi.Finding {
	order := []adminapi.Severity{adminapi.Critical, adminapi.Warning, adminapi.Info}
	slices.SortStableFunc(f, func(a, b adminapi.Finding) int {
		return cmp.Or(
			cmp.Compare(slices.Index(order, a.Severity), slices.Index(order, b.Severity)),
			cmp.Compare(kindByName[a.Kind], kindByName[b.Kind]),
			// Rates change every second. Comparing their magnitudes keeps similar findings from trading places.
			cmp.Compare(magnitude(b.Rate), magnitude(a.Rate)),
		)
	})
	return f[:min(len(f), maxFindings)]
}

// magnitude returns the number of digits in the whole part of a rate, which is 0 below 1.
func magnitude(rate float64) (digits int) {
	for ; rate >= 1; rate /= 10 {
		digits++
	}
	return digits
}
