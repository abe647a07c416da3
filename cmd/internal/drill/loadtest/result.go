package loadtest

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// proven is the verdict of a gateway outside any fleet, which has no region to lose, if its pods are no longer unproven.
const proven drillverdict.Verdict = "proven"

// Result is what a test has shown.
type Result struct {
	Model   string   `json:"model"`
	Regions []Region `json:"regions"`
	// Verdict is "survives", "fails" or "unproven" for the loss of any one region at the recorded peak, and "proven" or
	// "unproven" outside a fleet.
	Verdict drillverdict.Verdict `json:"verdict"`
	// Reasons explain the verdict. The first one is the headline.
	Reasons []string `json:"reasons"`
	// Commands settle a verdict that is still unproven.
	Commands []string `json:"commands,omitempty"`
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
	out := &Result{Model: r.plan.served, Verdict: drillverdict.Unproven, Reasons: []string{}}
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

// judge sets the verdict, and returns a [drillverdict.Error] unless that is good.
func (r *Result) judge(ctx context.Context, p *Plan, admin Admin) error {
	if p.standalone {
		r.judgeAlone()
	} else if err := r.judgeLosses(ctx, p, admin); err != nil {
		return err
	}
	if r.Verdict == drillverdict.Survives || r.Verdict == proven {
		return nil
	}
	return &drillverdict.Error{Verdict: r.Verdict, Headline: strings.TrimSuffix(r.Reasons[0], ".")}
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
func (r *Result) judgeLosses(ctx context.Context, p *Plan, admin Admin) error {
	var all []adminapi.Region
	if err := admin.Get(ctx, "/api/v1/regions", &all); err != nil {
		return err
	}
	var losses []*adminapi.Loss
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
				losses = append(losses, &m.Loss)
			}
		}
	}
	if len(losses) == 0 {
		r.Reasons = []string{"The plan has no region for " + mark.Name(r.Model) + "."}
		return nil
	}
	return r.conclude(ctx, p, slices.MinFunc(losses, adminapi.WorstFirst))
}

// conclude sets the verdict from the worst loss. It simulates a close call, and never advises the test that has just run.
func (r *Result) conclude(ctx context.Context, p *Plan, worst *adminapi.Loss) (err error) {
	reason, advice := worst.Reason, worst.Unproven
	lost := mark.Name(worst.Region)
	isRepeat := func(command string) bool {
		return strings.HasPrefix(command+" ", shell.Command("rhumb", "drill", "load", r.Model)+" ")
	}
	isWhole := !p.isPartial && p.MaxClients == 0 && !slices.ContainsFunc(r.Regions, func(region Region) bool { return region.Rate == nil })
	r.Commands = worst.Commands
	if isWhole {
		r.Commands = slices.DeleteFunc(slices.Clone(r.Commands), isRepeat)
	}
	switch {
	case worst.Survives:
		r.Verdict = drillverdict.Survives
	case worst.Unavailable:
		r.Verdict = drillverdict.Fails
		reason = "no region would be left for it, or for one of its host names"
	case worst.Fails():
		r.Verdict = drillverdict.Fails
	case slices.Contains(r.Commands, adminapi.SimulationCommands()[0]):
		var simulated *drillverdict.Answer
		if simulated, err = p.Simulate(ctx); err != nil {
			err = fmt.Errorf("simulate the loss: %w", err)
			break
		}
		if hasTestsLeft := r.Commands[0] != adminapi.SimulationCommands()[0]; hasTestsLeft && simulated.Verdict == drillverdict.Unproven {
			break
		}
		r.Verdict = simulated.Verdict
		r.Commands = nil
		lost = "one region"
		reason = "in a simulation, " + simulated.Models[0].Reason
		advice = ""
		if len(simulated.Advice) > 0 {
			advice = "An exported drill advises: " + simulated.Advice[0].Text
		}
	case len(r.Commands) == 0 && len(worst.Commands) > 0:
		advice = "This test has sent all that the pods accepted, but they have not shown a steady limit, so another test would not settle the verdict."
	}
	headline := map[drillverdict.Verdict]string{
		drillverdict.Survives: "%[1]s would survive losing any one region.",
		drillverdict.Fails:    "%s would not survive losing %s.",
		drillverdict.Unproven: "It is unproven that %s would survive losing %s.",
	}[r.Verdict]
	r.Reasons = []string{fmt.Sprintf(headline, mark.Name(r.Model), lost), "Reason: " + reason + ".", worst.Basis, advice}
	r.Reasons = slices.DeleteFunc(r.Reasons, func(line string) bool { return line == "" })
	return err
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
	b.WriteString("\n" + strings.Join(r.Reasons, "\n"))
	for _, command := range r.Commands {
		b.WriteString("\n  " + command)
	}
	return strings.TrimSpace(b.String())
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
