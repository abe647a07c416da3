package requestlog

import (
	"cmp"
	"math/bits"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const (
	// A minute counts up to maxModels models, and a model up to maxCauses causes. The rest are counted under other.
	maxModels = roster.MaxNames
	maxCauses = 32
	other     = "_other"

	// maxRows is how many models have rows of their own in a response, which directors accept up to 8 MiB.
	maxRows = 1024

	// retried is the outcome of a failed attempt after which the request went on.
	retried usage.Outcome = "retried"

	// delayed is the outcome of a request that was served after it had queued for longWait, as while its only pod restarted. Requests
	// of low priority are meant to wait.
	delayed  usage.Outcome = "delayed"
	longWait               = 5 * time.Second
)

// tally counts one model's requests in one minute.
type tally struct {
	requests, errors, spilled int64
	ttft, took                histogram
	causes                    map[causeKey]*usage.Cause
}

type causeKey struct {
	outcome usage.Outcome
	reason  string
	status  int
}

// causeOfRetry returns the cause to count for an attempt, if it failed and the request went on.
func causeOfRetry(try meter.Attempt, isLast bool) (_ causeKey, failed bool) {
	cause := causeKey{outcome: retried, reason: try.End.String()}
	if try.Status >= http.StatusMultipleChoices { // a loss before and during a response are one cause
		cause.status = int(try.Status)
	}
	if try.Hosted && cause.status != 0 { // the request returns to the queue
		cause.reason = "provider " + try.To
		return cause, true
	}
	return cause, !isLast && (try.End.Resumable() || try.End == core.EndTimeout)
}

func (m *minute) count(a *meter.Account, model string, hasRecord bool) {
	if a.NoSlot && a.Outcome == usage.Served {
		return // metadata and token counts would hide the latency of inference
	}
	t := m.tally(model)
	for i, try := range a.Attempts {
		if cause, failed := causeOfRetry(try, i == len(a.Attempts)-1); failed {
			t.countCause(cause, a, hasRecord)
		}
	}
	if a.SpilledFrom != "" {
		return // the region that accepted the client counts the request
	}
	t.requests++
	if a.SpilledTo != "" {
		t.spilled++
	}
	if a.Streamed && a.TTFT > 0 {
		t.ttft.add(a.TTFT)
	}
	if a.Outcome == usage.Served {
		t.took.add(a.Took)
		if time.Duration(a.Queue) >= longWait && !a.LowPriority {
			t.countCause(causeKey{outcome: delayed, reason: "long-queue"}, a, hasRecord)
		}
		return
	}
	if a.Outcome != usage.Abandoned {
		t.errors++
	}
	t.countCause(causeKey{a.Outcome, clip(a.Reason), a.Status}, a, hasRecord)
}

// CountConnection counts a connection that was closed or refused before any request, as an error of no model.
func (l *Log) CountConnection(now time.Time, outcome usage.Outcome, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.minuteLocked(now.Unix()/60).tally("").countCause(causeKey{outcome: outcome, reason: reason}, &meter.Account{Record: usage.Record{Time: now}}, false)
}

func (m *minute) tally(model string) *tally {
	if m.tallies[model] == nil && len(m.tallies) >= maxModels {
		model = other
	}
	t := m.tallies[model]
	if t == nil {
		t = &tally{causes: map[causeKey]*usage.Cause{}}
		m.tallies[strings.Clone(model)] = t
	}
	return t
}

func (t *tally) countCause(key causeKey, a *meter.Account, hasRecord bool) {
	if t.causes[key] == nil && len(t.causes) >= maxCauses {
		key.reason, key.status = other, 0
	}
	c := t.causes[key]
	if c == nil {
		key.reason = strings.Clone(key.reason)
		c = &usage.Cause{Outcome: key.outcome, Reason: key.reason, Status: key.status}
		t.causes[key] = c
	}
	c.Count++
	c.Last = a.Time
	c.Key = strings.Clone(a.Key)
	if hasRecord {
		c.Example = strings.Clone(a.ID)
	}
}

// Activity sums the current minute and the f.Minutes before it. It labels the rows with the given region.
func (l *Log) Activity(f usage.Filter, region string, now time.Time) usage.Activity {
	last := now.Unix() / 60
	first := last - int64(min(f.Minutes, keptMinutes))
	var parts []usage.Activity
	for i := range l.minutes {
		l.mu.Lock()
		m, part := &l.minutes[i], usage.Activity{}
		for model, t := range m.tallies {
			if m.number >= first && m.number <= last && (f.Model == "" || f.Model == model) {
				t.addTo(&part, region, model)
			}
		}
		l.mu.Unlock()
		parts = append(parts, part)
	}
	sum := keepBusiest(usage.SumActivity(parts))
	sum.Since = time.Unix(60*first, 0).UTC()
	return sum
}

// keepBusiest counts the models beyond the maxRows busiest under other.
func keepBusiest(a usage.Activity) usage.Activity {
	if len(a.Models) <= maxRows {
		return a
	}
	slices.SortStableFunc(a.Models, func(x, y usage.ModelActivity) int { return cmp.Compare(y.Requests, x.Requests) })
	isLeftOut := map[string]bool{}
	for i := maxRows; i < len(a.Models); i++ {
		isLeftOut[a.Models[i].Model], a.Models[i].Model = true, other
	}
	for i, c := range a.Causes {
		if isLeftOut[c.Model] {
			a.Causes[i].Model, a.Causes[i].Reason, a.Causes[i].Status = other, other, 0
		}
	}
	return usage.SumActivity([]usage.Activity{a})
}

func (t *tally) addTo(out *usage.Activity, region, model string) {
	if t.requests > 0 {
		out.Models = append(out.Models, usage.ModelActivity{
			Region: region, Model: model, Requests: t.requests, Errors: t.errors, Spilled: t.spilled,
			TTFT: usage.Latency{Buckets: t.ttft.buckets()}, Took: usage.Latency{Buckets: t.took.buckets()},
		})
	}
	for _, c := range t.causes {
		cause := *c
		cause.Region, cause.Model = region, model
		out.Causes = append(out.Causes, cause)
	}
}

// A histogram has eight buckets for each doubling from 128 µs to 72 minutes, and counts other durations in the nearest.
const (
	minExponent, maxExponent = 7, 32
	stepBits                 = 3
	steps                    = 1 << stepBits
)

// histogram holds the buckets that are not empty, in order. Most models have few requests in a minute.
type histogram []bucket

type bucket struct{ index, count uint32 }

func (h *histogram) add(d usage.Duration) {
	micros := uint64(min(max(time.Duration(d).Microseconds(), 1<<minExponent), 1<<maxExponent-1))
	exponent := bits.Len64(micros) - 1
	index := uint32((exponent-minExponent)*steps + int(micros>>(exponent-stepBits))%steps)
	i, found := slices.BinarySearchFunc(*h, index, func(b bucket, index uint32) int { return cmp.Compare(b.index, index) })
	if !found {
		*h = slices.Insert(*h, i, bucket{index: index})
	}
	(*h)[i].count++
}

// buckets returns the counts by the middle of their bucket, in microseconds.
func (h *histogram) buckets() map[int64]int64 {
	out := map[int64]int64{}
	for _, b := range *h {
		width := int64(1) << (minExponent + b.index/steps - stepBits)
		out[width*int64(steps+b.index%steps)+width/2] = int64(b.count)
	}
	return out
}
