package requestlog

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// maxText is the most bytes that are kept of each borrowed string.
const maxText = 128

// entry is the copy of one request's account. It reuses its buffers when it is overwritten.
type entry struct {
	serial   uint64 // identifies the request, which may be in several lists
	record   usage.Record
	received time.Duration
	streamed bool
	isLow    bool
	// text holds the borrowed strings of record one after another, and lengths their lengths.
	lengths  [borrowedStrings]uint8
	text     []byte
	attempts []meter.Attempt
	compared []soonest.Estimate
}

const borrowedStrings = 4

// borrowed returns the strings of a record that may be parts of a request's or response's head. An entry copies them,
// because a reference would keep all headers in memory, including the API key.
func borrowed(r *usage.Record) [borrowedStrings]*string {
	return [...]*string{&r.ID, &r.Model, &r.RequestedModel, &r.Reason}
}

func (e *entry) set(serial uint64, a *meter.Account) {
	e.serial, e.record, e.received, e.streamed = serial, a.Record, a.Received, a.Streamed
	e.isLow = a.LowPriority
	e.attempts = append(e.attempts[:0], a.Attempts...)
	e.compared = append(e.compared[:0], a.Compared...)
	e.text = e.text[:0]
	for i, s := range borrowed(&e.record) {
		text := clip(*s)
		e.text, e.lengths[i], *s = append(e.text, text...), uint8(len(text)), ""
	}
}

func clip(text string) string { return text[:min(len(text), maxText)] }

func (e *entry) request() usage.Request {
	r := usage.Request{Record: e.record, Streamed: e.streamed, LowPriority: e.isLow, Steps: e.steps()}
	text := string(e.text)
	for i, s := range borrowed(&r.Record) {
		*s, text = text[:e.lengths[i]], text[e.lengths[i]:]
	}
	for i := range e.compared {
		r.Compared = append(r.Compared, estimateOf(&e.compared[i]))
	}
	return r
}

func estimateOf(e *soonest.Estimate) usage.Estimate {
	of := func(seconds float64) usage.Duration { return usage.Duration(seconds * float64(time.Second)) }
	return usage.Estimate{
		Region: string(e.Region), Excluded: string(e.Excluded), Total: of(e.Total()), Wait: of(e.Wait), Travel: of(e.Travel),
		Reading: of(e.Reading), Generation: of(e.Generation), LaterTurns: of(e.LaterTurns), Eviction: of(e.Eviction), Margin: of(e.Margin),
	}
}

// minGap is the shortest time between attempts that is shown as a step. Choosing a free pod takes less.
const minGap = time.Millisecond

// steps divides the request's duration into consecutive parts.
func (e *entry) steps() []usage.Step {
	var steps []usage.Step
	var at time.Duration
	add := func(s usage.Step, until time.Duration) {
		until = max(at, until)
		s.Start, s.Took, at = usage.Duration(at), usage.Duration(until-at), until
		steps = append(steps, s)
	}
	took := time.Duration(e.record.Took)
	if e.received == 0 && len(e.attempts) == 0 && e.record.Queue == 0 { // the gateway refused the request
		add(usage.Step{Kind: "receive"}, took)
		return steps
	}
	add(usage.Step{Kind: "receive"}, e.received)
	for _, a := range e.attempts {
		switch {
		case a.AfterGap:
			add(usage.Step{Kind: "retries"}, a.Start)
		case a.Start-at >= minGap:
			add(usage.Step{Kind: "queue"}, a.Start)
		}
		s := usage.Step{Kind: "first-output"}
		switch {
		case a.Hosted:
			s.Provider = a.To
		case a.Spilled:
			s.Region = a.To
		default:
			s.Pod = a.To
		}
		if a.FirstOutput > 0 {
			add(s, a.Start+a.FirstOutput)
			s.Kind = "output"
		}
		s.Result, s.Status = result(a), int(a.Status)
		s.EngineError = a.Error
		s.Why = a.Why
		add(s, a.Start+a.Took)
	}
	if e.record.Outcome != usage.Served && e.record.Queue > 0 && took-at >= minGap {
		add(usage.Step{Kind: "queue"}, took)
	}
	return steps
}

// result names the way in which an attempt ended.
func result(a meter.Attempt) string {
	switch {
	case a.Moved:
		return "moved"
	case a.End == core.EndServed && a.Status >= http.StatusBadRequest:
		return "rejected"
	default:
		return a.End.String()
	}
}
