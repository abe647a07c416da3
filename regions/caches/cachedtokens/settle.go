package cachedtokens

import (
	"math"
	"slices"
	"time"
)

const (
	// maxReadings is how many readings wait for a long request. Its tokens then count as another sender's.
	maxReadings = 30
	// lessonDecay makes a lesson follow about the last 32 requests of its kind.
	lessonDecay = 1 - 1.0/32
	// maxGrowth is the largest plausible growth of a counter between two readings.
	maxGrowth = 1 << 40
)

// Engine is a reading of a pod's metrics.
type Engine struct {
	// Queries counts the prompt tokens that the engine has looked up in its cache, and Hits those that it has found.
	Queries, Hits uint64
	// Size is the tokens that the cache holds, and Block those that it keeps together. Each is 0 if it is unknown.
	Size, Block int64
	IsOff       bool
}

// countsHits reports whether the engine has counters against which estimates can be checked. One that describes its cache has
// them even before its first request.
func (e *Engine) countsHits() bool { return e.Queries > 0 || e.Block > 0 || e.Size > 0 }

type counts struct{ queries, hits int64 }

// reading is the growth of the counters since the previous one.
type reading struct {
	counts
	number uint64
	last   Ticket // later requests are not in it
}

// Count records a reading, and settles those whose requests have ended.
func (b *Estimator) Count(now time.Time, e Engine) {
	before := b.engine
	queries, hits := e.Queries-before.Queries, e.Hits-before.Hits
	b.engine = e
	if !b.hasRead || queries > maxGrowth || hits > maxGrowth { // a restart has reset the counters
		b.forgetRequests()
		b.hasRead = true
		b.reporter = nil
		b.horizon = horizon{}
		return
	}
	b.horizon.advance(now, &e)
	b.read++
	b.readings = append(b.readings, reading{counts{int64(queries), int64(hits)}, b.read, b.first + Ticket(len(b.entries))})
	for len(b.readings) > 0 {
		r := &b.readings[0]
		sent := b.entries[:max(r.last, b.first)-b.first]
		if len(b.readings) <= maxReadings && slices.ContainsFunc(sent, func(e entry) bool { return e.isOpen }) {
			break
		}
		b.settle(sent, r)
		b.readings = slices.Delete(b.readings, 0, 1)
	}
}

// settle divides a reading among the requests that were sent before it. An engine counts a request when it starts it, so the
// last of them may be in a later reading.
func (b *Estimator) settle(sent []entry, r *reading) {
	all := counts{b.carried.queries + r.queries, b.carried.hits + r.hits}
	b.carried = counts{}
	var own int64
	n := 0
	for ; n < len(sent); n++ {
		e := &sent[n]
		// The reading that followed its end may have begun before it, but the next one has it if any does.
		isOverdue := e.isOpen || r.number > e.endedAfter+1
		if own+e.input > all.queries && !isOverdue {
			break
		}
		own += e.input
	}
	others := max(0, all.queries-own) // of other agents, and of requests that were not served
	if n < len(sent) && others > 0 {
		b.carried = counts{others, scale(all.hits, others, all.queries)}
		all.hits -= b.carried.hits
		others = 0
	}
	if b.engine.countsHits() {
		b.divide(sent[:n], all.hits, others)
	}
	b.entries = slices.Delete(b.entries, 0, n)
	b.first += Ticket(n)
}

// divide gives each request its part of the hits. Up to others of them may belong to other senders, and within that range the
// index is trusted.
func (b *Estimator) divide(counted []entry, hits, others int64) {
	var sum struct{ expected, base, most, input int64 }
	for i := range counted {
		e := &counted[i]
		if e.isExact {
			hits -= e.cached
			continue
		}
		expected, most := e.bounds()
		sum.expected += expected
		sum.base += e.cached
		sum.most += most
		sum.input += e.input
	}
	hits = min(max(min(max(sum.expected, hits-others), hits), 0), sum.input)
	for i := range counted {
		e := &counted[i]
		if e.isExact || e.input == 0 {
			continue
		}
		expected, most := e.bounds()
		var part int64
		switch {
		case hits <= sum.base:
			part = scale(e.cached, hits, sum.base)
		case hits <= sum.most:
			part = e.cached + scale(most-e.cached, hits-sum.base, sum.most-sum.base)
		case e.hasRivals: // the further hits may be on another tenant's text, which a credit would reveal
			continue
		default: // the pod has text that the index has forgotten
			part = most + scale(e.input-most, hits-sum.most, sum.input-sum.most)
		}
		b.owe(e.by, part-e.cached)
		b.lessons[e.kind].add(min(part, most), expected, most)
	}
}

// bounds returns the tokens that were probably cached, and the most that can have been of the tenant's own text.
func (e *entry) bounds() (expected, most int64) {
	if e.hasRivals && e.kind == unmatched {
		return 0, 0
	}
	return e.quote.bounds(e.input)
}

// scale returns n times part over all, rounded, or 0 if all is.
func scale(n, part, all int64) int64 {
	if all == 0 {
		return 0
	}
	return int64(math.Round(float64(n) * float64(part) / float64(all)))
}

// lesson holds fading sums over the settled requests of one kind.
type lesson struct{ hits, expected, most float64 }

func (l *lesson) add(hits, expected, most int64) {
	l.hits = l.hits*lessonDecay + float64(hits)
	l.expected = l.expected*lessonDecay + float64(expected)
	l.most = l.most*lessonDecay + float64(most)
}

// place returns the value of Quote.place that would have been right for those requests.
func (l *lesson) place() int32 {
	switch {
	case l.hits < l.expected:
		return int32(whole * l.hits / l.expected)
	case l.most > l.expected:
		return whole + int32(whole*min(1, (l.hits-l.expected)/(l.most-l.expected)))
	default:
		return whole
	}
}
