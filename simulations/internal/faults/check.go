package faults

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

const (
	maxPause = 15 * time.Second
	// maxStallPause applies if pods pass their probes and generate nothing, which at first looks like a long prompt.
	maxStallPause = 45 * time.Second
	// unsavedBills is how much a killed agent may lose of its finished requests' records; see docs/usage.md.
	unsavedBills = time.Second
	// ackDelay is how long a client may take to acknowledge a response. A gateway that is cut off before then cannot tell
	// that the response has arrived, and waives its bill; see docs/clients.md#rhumb-connect.
	ackDelay = 250 * time.Millisecond
)

// rule names a way in which a run can be wrong.
type rule string

// The first two apply under a single fault. The others are safety rules, which always apply.
const (
	ruleFailed     rule = "failed"
	rulePaused     rule = "paused"
	ruleText       rule = "wrong text"
	ruleResidency  rule = "left its geography"
	ruleOverbilled rule = "overbilled"
	ruleUnbilled   rule = "underbilled"
)

type violation struct {
	rule   rule
	detail string
}

// check returns every violation in a history.
func check(h *history) []violation {
	var found []violation
	bills := map[string][]usage.Record{}
	for _, bill := range h.Bills {
		bills[bill.ID] = append(bills[bill.ID], bill)
	}
	for _, r := range h.Requests {
		own := bills[r.ID]
		delete(bills, r.ID)
		for _, v := range slices.Concat(h.checkService(r), checkText(r), h.checkRegions(r, own), h.checkBills(r, own)) {
			found = append(found, violation{v.rule, fmt.Sprintf("%s: %s", r, v.detail)})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(bills)) {
		if charges := withTokens(bills[id]); len(charges) > 0 {
			found = append(found, violate(ruleOverbilled, "no client sent request %s: %s", id, describeBills(charges))...)
		}
	}
	for _, place := range slices.Sorted(maps.Keys(h.BoundPrompts)) {
		if n := h.BoundPrompts[place]; n > 0 && h.Geographies[place] != boundGeography {
			found = append(found, violate(ruleResidency, "%s received %d bound prompts", place, n)...)
		}
	}
	return found
}

func violate(broken rule, format string, args ...any) []violation {
	return []violation{{broken, fmt.Sprintf(format, args...)}}
}

func (h *history) checkService(r request) []violation {
	switch {
	case !h.mustServe(r):
		return nil
	case r.Pause > allowedPause(h.Stalls):
		return violate(rulePaused, "no text for %.1f s, with %d bytes delivered", r.Pause.Seconds(), len(r.Text))
	case r.Error != "":
		return violate(ruleFailed, "with %d bytes delivered: %s", len(r.Text), r.Error)
	default:
		return nil
	}
}

func allowedPause(podsStall bool) time.Duration {
	if podsStall {
		return maxStallPause
	}
	return maxPause
}

// mustServe reports whether a request may neither fail nor pause.
func (h *history) mustServe(r request) bool {
	return h.Faults <= 1 && h.hasRoom(r) && !slices.ContainsFunc(h.Outages, r.suffers)
}

// hasRoom reports whether the regions that a request may use have a slot for every client of its model.
func (h *history) hasRoom(r request) bool {
	slots := 0
	for _, c := range h.Capacity {
		allowed := !r.Bound || h.Geographies[c.Region] == boundGeography
		if allowed && c.Entry == r.Entry && c.Model == r.Model {
			slots += c.Slots
		}
	}
	return slots >= h.Clients[r.Model]
}

// suffers reports whether the outage is that of the request's own gateway, at a time when the request needed it.
func (r request) suffers(o outage) bool {
	neededUntil := r.Ended
	if o.Kind == restarted {
		neededUntil = r.Began
	}
	return o.Gateway == r.Entry && r.Began <= o.To && neededUntil >= o.From
}

// checkText requires the whole text, or a beginning of it that is followed by an error.
func checkText(r request) []violation {
	endedEarly := r.Error != "" && strings.HasPrefix(r.Want, r.Text)
	if r.Text == r.Want || endedEarly {
		return nil
	}
	return violate(ruleText, "got %q, want %q", r.Text, r.Want)
}

// checkRegions finds bound requests that reached a gateway outside their geography, even if it refused them.
func (h *history) checkRegions(r request, records []usage.Record) []violation {
	for _, record := range records {
		if r.Bound && h.Geographies[record.Region] != boundGeography {
			return violate(ruleResidency, "%s has a record of it", record.Region)
		}
	}
	return nil
}

// checkBills allows one charge for a request's prompt, and requires that a served request pays for its tokens. It
// compares only the sum, because a continuation has earlier output as its input. Estimates are not compared.
func (h *history) checkBills(r request, records []usage.Record) []violation {
	charges := withTokens(records)
	var sum usage.Tokens
	promptCharges := 0
	for _, charge := range charges {
		sum = sum.Plus(charge.Tokens)
		if charge.Input > 0 {
			promptCharges++
		}
	}
	due := r.PromptTokens + r.OutputTokens
	tooMuch := !sum.Estimated && sum.Total() > due
	tooLittle := !sum.Estimated && sum.Total() < due
	switch {
	case promptCharges > 1, tooMuch:
		return violate(ruleOverbilled, "%d+%d tokens were due: %s", r.PromptTokens, r.OutputTokens, describeBills(charges))
	case tooLittle && r.Error == "" && !slices.ContainsFunc(h.Outages, r.mayLoseBill):
		return violate(ruleUnbilled, "%d+%d tokens were due: %s", r.PromptTokens, r.OutputTokens, describeBills(charges))
	default:
		return nil
	}
}

// mayLoseBill reports whether the request ended just as a gateway that it may have used was killed, or cut off from
// rhumb connect. A response that was on its way at that moment arrives after it.
func (r request) mayLoseBill(o outage) bool {
	if o.Kind == unreachable {
		return r.Entry == viaConnect && (r.Ended-o.From).Abs() < ackDelay
	}
	mayHaveUsed := r.Entry == o.Gateway || r.Entry == viaConnect
	return o.Kind == killed && mayHaveUsed && (r.Ended-o.From).Abs() < unsavedBills
}

func withTokens(records []usage.Record) []usage.Record {
	return slices.DeleteFunc(slices.Clone(records), func(r usage.Record) bool { return r.Total() == 0 })
}

func describeBills(charges []usage.Record) string {
	var parts []string
	for _, c := range charges {
		parts = append(parts, fmt.Sprintf("%d+%d in %s (%s)", c.Input, c.Output, c.Region, c.Outcome))
	}
	return fmt.Sprintf("billed [%s]", strings.Join(parts, ", "))
}

func (r request) String() string {
	return fmt.Sprintf("%s (%s via %s, bound %v, %.1f to %.1f s)", r.ID, r.Protocol, r.Entry, r.Bound, r.Began.Seconds(), r.Ended.Seconds())
}
