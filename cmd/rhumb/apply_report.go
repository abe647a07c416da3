package main

import (
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// applyReport is the output of rhumb apply.
type applyReport struct {
	Changes   []accessfile.Difference `json:"changes"`
	Effect    *adminapi.ZonePreview   `json:"effect,omitempty"`
	Unlisted  []access.Ref            `json:"unlisted,omitempty"`
	Revoked   []string                `json:"stay_revoked,omitempty"`
	NewTokens []accessfile.Token      `json:"new_tokens,omitempty"`
	DryRun    bool                    `json:"dry_run,omitempty"`
	Saved     bool                    `json:"saved"`
	Delivery  *access.Delivery        `json:"fleet,omitempty"`
	Applied   bool                    `json:"applied,omitempty"` // a gateway outside any fleet has confirmed the changes

	pruned     bool
	unrevealed []string // IDs of the new keys whose tokens are not shown
	where      string
}

func (a *applier) newReport(plan *accessfile.Plan, tokens []accessfile.Token) *applyReport {
	r := &applyReport{
		Changes: append(append([]accessfile.Difference{}, plan.Differences...), plan.Obstacles...), Unlisted: plan.Unlisted, Revoked: plan.Revoked,
		DryRun: a.dryRun, pruned: a.prune,
	}
	for _, t := range tokens {
		if !a.showTokens {
			t.Token = ""
			r.unrevealed = append(r.unrevealed, t.ID)
		}
		r.NewTokens = append(r.NewTokens, t)
	}
	return r
}

// preface returns the lines that are printed before anything changes.
func (r *applyReport) preface() string {
	var b strings.Builder
	for _, d := range r.Changes {
		fmt.Fprintln(&b, terminalCell(d.String()))
	}
	for _, line := range describeEffect(r.Effect) {
		fmt.Fprintln(&b, terminalCell(line))
	}
	if len(r.Unlisted) > 0 {
		reason := "not in the file, and kept without --prune"
		if r.pruned {
			reason = "kept, because the file has no list of their kind, not even []"
		}
		fmt.Fprintf(&b, "%s: %s\n", reason, terminalCell(access.SomeOf(mapSlice(r.Unlisted, access.Ref.String))))
	}
	for _, t := range r.NewTokens {
		if t.Token != "" {
			fmt.Fprintf(&b, "token %s %s\n", t.ID, t.Token)
		}
	}
	return b.String()
}

// describeEffect says which clients move, and which models then survive other losses than now. e may be nil.
func describeEffect(e *adminapi.ZonePreview) (out []string) {
	if e == nil {
		return nil
	}
	for _, m := range e.Moves {
		out = append(out, m.Description)
	}
	if len(out) == 0 {
		out = append(out, "no client would be rerouted")
	}
	for _, m := range e.Survival {
		switch {
		case m.Survives:
			out = append(out, m.Model+" would survive the loss of any one region")
		case len(m.Needs) > 0:
			out = append(out, m.Model+" would not survive the loss of "+strings.Join(m.Needs, " or "))
		case m.Worst != nil:
			out = append(out, "it would be unproven whether "+m.Model+" survives the loss of "+m.Worst.Region)
		default:
			out = append(out, m.Model+" would have no region")
		}
	}
	return out
}

// tokenDoubt returns what a failed run must say about the tokens that it has shown.
func (r *applyReport) tokenDoubt() string {
	if len(r.NewTokens) == len(r.unrevealed) {
		return ""
	}
	return ". The tokens that this run has printed may not work; replace them with rhumb keys rotate"
}

// String describes the outcome and where it applies.
func (r *applyReport) String() string {
	count := map[accessfile.Action]int{}
	for _, d := range r.Changes {
		if d.Error == "" {
			count[d.Action]++
		}
	}
	added, changed, removed := count[accessfile.Add], count[accessfile.Change], count[accessfile.Remove]
	var text string
	switch {
	case len(r.Changes) == 0:
		text = "no changes"
	case r.DryRun:
		text = fmt.Sprintf("dry run: would add %d, change %d and remove %d", added, changed, removed)
	case !r.Saved:
		return "not all changes were saved"
	default:
		text = fmt.Sprintf("added %d, changed %d and removed %d", added, changed, removed)
	}
	if len(r.Revoked) > 0 {
		text += "; skipped as revoked or pruned: " + access.SomeOf(r.Revoked)
	}
	if len(r.unrevealed) > 0 {
		text += "\nGet the token of each new key with rhumb keys rotate ID: " + access.SomeOf(r.unrevealed)
	}
	return text + r.where
}
