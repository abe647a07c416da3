package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// The verdicts. A gateway outside any fleet has no region to lose, so its pods are only proven or not.
const (
	survives = "survives"
	fails    = "fails"
	proven   = "proven"
	unproven = "unproven"
)

// Result is what a test has shown.
type Result struct {
	Model   string   `json:"model"`
	Regions []Region `json:"regions"`
	// Verdict is "survives", "fails" or "unproven" for the loss of any one region, and "proven" or "unproven" outside a fleet.
	Verdict string `json:"verdict"`
	// Reasons explain the verdict. The first one is the headline.
	Reasons []string `json:"reasons"`
}

// Region is what the pods of one region have shown.
type Region struct {
	Region string `json:"region"`
	Pods   int    `json:"pods"`
	// Slots is how many requests the pods have run at once. Unless Full is set, they may be able to run more.
	Slots float64 `json:"proven_slots"`
	Full  bool    `json:"full"`
	// Rate includes users' requests, and is absent if the test stopped early. RateIsLeast means that the pods had room for more.
	Rate        *float64 `json:"requests_per_second,omitempty"`
	RateIsLeast bool     `json:"requests_per_second_is_least,omitempty"`
	// FirstToken is the time to first token at that rate, without the wait at the gateway.
	FirstToken float64 `json:"ttft_ms,omitempty"`
	// Caches is set if the test has filled them.
	Caches *adminapi.Caches `json:"caches,omitempty"`

	usersRate float64 // before the test
}

func (r *run) result(before map[string]*adminapi.Model) *Result {
	const nearlyFull = 0.9
	out := &Result{Model: r.plan.served, Verdict: unproven, Reasons: []string{}}
	for _, id := range r.plan.Regions {
		m := r.latest[id]
		if m == nil {
			continue
		}
		region := Region{Region: id, Pods: m.Pods, Slots: m.Concurrency, Full: m.Proven == nil}
		if earlier := before[id]; earlier != nil {
			region.usersRate = earlier.Rate - earlier.SpilledInRate
		}
		if w := &r.window; w.isComplete() {
			rate, isWhole := w.rate(id)
			region.Rate = &rate
			region.RateIsLeast = !isWhole || !region.Full || w.running[id]/float64(w.readings) < nearlyFull*region.Slots
			region.FirstToken = w.firstToken[id] / float64(w.readings)
		}
		if r.plan.Caches {
			region.Caches = m.Caches
		}
		out.Regions = append(out.Regions, region)
	}
	return out
}

var errUnproven = errors.New("the test has not settled the verdict")

// judge sets the verdict, and returns an error if that is unproven.
func (r *Result) judge(ctx context.Context, p *Plan, admin Admin) error {
	if p.standalone {
		r.judgeAlone()
	} else if err := r.judgeLosses(ctx, admin); err != nil {
		return err
	}
	if r.Verdict == unproven {
		return errUnproven
	}
	return nil
}

func (r *Result) judgeAlone() {
	name := mark.Name(r.Model)
	if len(r.Regions) == 0 || !r.Regions[0].Full || r.Regions[0].Rate == nil {
		r.Reasons = []string{"It is unproven how much the pods of " + name + " can carry."}
		return
	}
	only := &r.Regions[0]
	r.Verdict = proven
	r.Reasons = []string{
		fmt.Sprintf("The pods of %s can carry %s such requests a second.", name, only.rateText()),
		fmt.Sprintf("Before the test, clients sent %.1f a second.", only.usersRate),
	}
}

// judgeLosses asks What if about each region that has the model, and keeps the worst answer.
func (r *Result) judgeLosses(ctx context.Context, admin Admin) error {
	var all []adminapi.Region
	if err := admin.Get(ctx, "/api/v1/regions", &all); err != nil {
		return err
	}
	var losses []adminapi.Loss
	models := modelsByRegion(all, r.Model)
	for _, region := range all {
		if m := models[region.ID]; m == nil || m.Pods == 0 {
			continue
		}
		var whatIf adminapi.WhatIf
		if err := admin.Get(ctx, "/api/v1/whatif?region="+url.QueryEscape(region.ID), &whatIf); err != nil {
			return err
		}
		for _, m := range whatIf.Models {
			if m.Model == r.Model {
				losses = append(losses, m.Loss)
			}
		}
	}
	r.Verdict, r.Reasons = verdictOf(r.Model, losses)
	if rest, isKnown := throughputAfterLoss(r.Regions); isKnown && len(r.Regions) == len(losses) {
		r.Reasons = append(r.Reasons, rest)
	}
	return nil
}

// throughputAfterLoss says what the regions completed without the fastest one. Unlike the verdict, it does not depend on the present load.
func throughputAfterLoss(all []Region) (sentence string, isKnown bool) {
	if len(all) <= 1 || slices.ContainsFunc(all, func(r Region) bool { return r.Rate == nil }) {
		return "", false
	}
	fastest := slices.MaxFunc(all, func(a, b Region) int { return cmp.Compare(*a.Rate, *b.Rate) })
	var rest float64
	for _, r := range all {
		if r.Region != fastest.Region {
			rest += *r.Rate
		}
	}
	return fmt.Sprintf("Without %s, the other regions completed %.1f such requests a second in this test.", mark.Name(fastest.Region), rest), true
}

func verdictOf(model string, losses []adminapi.Loss) (verdict string, reasons []string) {
	name := mark.Name(model)
	failing := slices.IndexFunc(losses, func(l adminapi.Loss) bool { return !l.Survives && l.Unproven == "" })
	doubtful := slices.IndexFunc(losses, func(l adminapi.Loss) bool { return l.Unproven != "" })
	switch {
	case len(losses) == 0:
		return unproven, []string{"The plan has no region for " + name + "."}
	case failing >= 0:
		l := losses[failing]
		verdict = fails
		reasons = []string{fmt.Sprintf("%s would not survive losing %s.", name, mark.Name(l.Region)), because(l), l.Basis}
		if l.Unavailable {
			reasons[1] = "No region would be left for it, or for one of its host names."
		}
	case doubtful >= 0:
		l := losses[doubtful]
		verdict = unproven
		reasons = []string{fmt.Sprintf("It is unproven that %s would survive losing %s.", name, mark.Name(l.Region)), because(l), l.Unproven}
	default:
		l := slices.MinFunc(losses, func(a, b adminapi.Loss) int { return int(a.Capacity - b.Capacity) })
		verdict = survives
		reasons = []string{name + " would survive losing any one region.", because(l), l.Basis}
	}
	return verdict, slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" })
}

func because(l adminapi.Loss) string {
	if l.Reason == "" {
		return ""
	}
	return "Reason: " + l.Reason + "."
}

// String prints a row for each region, and then the verdict.
func (r *Result) String() string {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	header := "REGION\tPODS\tPROVEN SLOTS\tREQUESTS/S\tFIRST TOKEN"
	hasCaches := slices.ContainsFunc(r.Regions, func(region Region) bool { return region.Caches != nil })
	if hasCaches {
		header += "\tPROVEN CACHE"
	}
	_, _ = fmt.Fprintln(table, header) // a strings.Builder does not fail
	for _, region := range r.Regions {
		cells := []string{region.Region, fmt.Sprint(region.Pods), atLeast(!region.Full, "%.0f", region.Slots), region.rateText(), "-"}
		if region.FirstToken > 0 {
			cells[len(cells)-1] = millis(region.FirstToken).Round(time.Millisecond).String()
		}
		if c := region.Caches; c != nil {
			cells = append(cells, atLeast(c.Unproven || !c.SizeKnown, "%.0f tokens", float64(c.ProvenTokens)))
		}
		_, _ = fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	_ = table.Flush()
	return strings.TrimSpace(b.String() + "\n" + strings.Join(r.Reasons, "\n"))
}

func (r *Region) rateText() string {
	if r.Rate == nil {
		return "-"
	}
	return atLeast(r.RateIsLeast, "%.1f", *r.Rate)
}

func atLeast(isLeast bool, format string, value float64) string {
	if isLeast {
		format = "at least " + format
	}
	return fmt.Sprintf(format, value)
}
