package simulations

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/histogram"
)

const (
	// slidingWindow is the number of seconds over which overshoot and tail latency are smoothed. The window
	// is long enough to hold hundreds of requests in most drills. It is also at most half of the time that
	// routing takes to react to load, so it does not hide the overload before a reaction.
	slidingWindow = 5
	// outliersIgnored is the number of slowest requests discarded from a window with few requests.
	outliersIgnored = 2
)

// measure computes the measures defined at [Recorder] over the seconds in [from, to).
type measure struct {
	*Recorder
	from, to int
}

// value is a measurement. If there was no data, ok is false and why gives the reason.
type value struct {
	x   float64
	ok  bool
	why string
}

func measured(x float64) value    { return value{x: x, ok: true} }
func unmeasured(why string) value { return value{why: why} }

// Reasons why a measure has no value.
const (
	noRequest = "no requests arrived in this window"
	noByte    = "no request in this window received a response"
	noSlots   = "no pods were ready in this window"
)

// check measures one bound of an expectation.
func (m measure) check(e *Expectation, b bound) Check {
	words := []string{fmt.Sprintf("%ds-%ds", m.from, m.to)}
	if e.Model != "" && b.key != "overshoot" {
		m.Recorder = m.models[e.Model]
		words = append(words, string(e.Model))
	}
	v := m.value(e, b.key)
	if e.Region != "" && slices.Contains([]string{"served", "overshoot", "turns"}, b.key) {
		words = append(words, string(e.Region))
	}
	words = append(words, b.key, b.Op, strings.TrimLeft(b.text(b.unit), "<=>"))
	return Check{What: strings.Join(words, " "), Value: v.x, Held: v.ok && b.Holds(v.x), Model: e.Model, Note: v.why}
}

func (m measure) value(e *Expectation, key string) value {
	switch key {
	case "ttft_p50":
		return m.quantile(0.5)
	case "ttft_p99":
		return m.quantile(0.99)
	case "overshoot":
		return m.overshoot(e)
	case "recovered_within":
		return m.recovered()
	case "turns":
		return m.turns(e)
	}
	s := m.sums()
	if s.requests == 0 {
		return unmeasured(noRequest)
	}
	requests := float64(s.requests)
	switch key {
	case "errors":
		return measured(float64(s.errors))
	case "error_share":
		return measured(float64(s.errors) / requests)
	case "cut_streams":
		return measured(float64(s.cut))
	case "served":
		return measured(float64(s.served[slices.Index(m.ids, e.Region)]) / requests)
	case "away":
		return measured(float64(s.away) / requests)
	case "repeated":
		return measured(float64(s.sent) / requests)
	default:
		return unmeasured("unknown measure " + strconv.Quote(key))
	}
}

// sums adds up the counters over the window.
func (m measure) sums() second {
	sum := second{served: make([]int, len(m.ids))}
	for _, s := range m.seconds[m.from:m.to] {
		sum.requests += s.requests
		sum.errors += s.errors
		sum.cut += s.cut
		sum.sent += s.sent
		sum.resumed += s.resumed
		sum.late += s.late
		sum.forwarded += s.forwarded
		sum.away += s.away
		sum.responses += s.responses
		for i, n := range s.served {
			sum.served[i] += n
		}
	}
	return sum
}

// mergedTTFT merges the TTFT histograms of the seconds in [from, to).
func (m measure) mergedTTFT(from, to int) *histogram.Histogram {
	var all histogram.Histogram
	for _, h := range m.ttft[from:to] {
		if h != nil {
			all.Merge(h)
		}
	}
	return &all
}

func (m measure) quantile(q float64) value {
	all := m.mergedTTFT(m.from, m.to)
	if all.Count() == 0 {
		return unmeasured(noByte)
	}
	return measured(all.Quantile(q).Seconds())
}

// regionIndexes returns the regions that an expectation applies to.
func (m measure) regionIndexes(e *Expectation) []int {
	var all []int
	for i, id := range m.ids {
		if e == nil || e.Region == "" || e.Region == id {
			all = append(all, i)
		}
	}
	return all
}

// overshoot returns the highest ratio of load to slots in any sliding window and region.
func (m measure) overshoot(e *Expectation) value {
	highest, found := 0.0, false
	for _, region := range m.regionIndexes(e) {
		var load, slots []float64 // only seconds with ready pods
		for _, s := range m.seconds[m.from:m.to] {
			if s.slots[region] > 0 {
				load, slots = append(load, s.load[region]), append(slots, s.slots[region])
			}
		}
		for i := range load {
			if end := min(i+slidingWindow, len(load)); i == 0 || end-i == slidingWindow {
				highest, found = max(highest, sum(load[i:end])/sum(slots[i:end])), true
			}
		}
	}
	if !found {
		return unmeasured(noSlots)
	}
	return measured(highest)
}

// remotePenalty is the extra TTFT (time to first token) that still counts as recovered, because after a
// fault a response may come from another continent. It is the time of three transoceanic round trips.
const remotePenalty = 500 * time.Millisecond

// recovered returns the number of seconds from the start of the window until all remaining seconds are
// healthy, as defined for recovered_within at [Recorder].
func (m measure) recovered() value {
	before := m.mergedTTFT(int(m.drill.Warm.Seconds()), m.from)
	if before.Count() == 0 {
		return unmeasured("no responses before this window to use as a baseline")
	}
	if m.sums().requests == 0 {
		return unmeasured(noRequest)
	}
	limit := 2*before.Quantile(0.99) + remotePenalty
	healthyFrom := m.to // start of the final run of healthy seconds
	for i := m.to - 1; i >= m.from; i-- {
		s := &m.seconds[i]
		if s.errors > 0 || s.cut > 0 || m.tailLatency(i) > limit {
			break
		}
		healthyFrom = i
	}
	v := measured(float64(healthyFrom - m.from))
	if healthyFrom == m.to {
		v.ok, v.why = false, "did not recover within this window"
	}
	return v
}

// tailLatency returns the TTFT p99 of the sliding window that starts at second i. With under 200
// requests, one long prompt would determine the p99. In that case it uses the quantile that
// excludes the two slowest requests, but never one below the p90.
func (m measure) tailLatency(i int) time.Duration {
	all := m.mergedTTFT(i, min(i+slidingWindow, m.to))
	return all.Quantile(min(0.99, max(0.9, 1-outliersIgnored/float64(all.Count()))))
}

// turnWindow is the number of seconds over which traffic shares are computed when counting turns
// (reversals of a region's share).
const turnWindow = 10

func (m measure) turns(e *Expectation) value {
	all := m.sums()
	if all.responses == 0 {
		return unmeasured("no requests were served in this window")
	}
	most := 0
	for _, region := range m.regionIndexes(e) {
		var shares []share
		mean := float64(all.served[region]) / float64(all.responses)
		for i := m.from; i < m.to; i++ {
			if end := min(i+turnWindow, m.to); i == m.from || end-i == turnWindow {
				part := measure{m.Recorder, i, end}.sums()
				if part.responses > 0 {
					shares = append(shares, share{float64(part.served[region]) / float64(part.responses), minSwing(mean, part.responses)})
				}
			}
		}
		most = max(most, turns(shares))
	}
	return measured(float64(most))
}

// share is a region's fraction of the traffic in one window, with the smallest change in that
// fraction that is significant.
type share struct{ fraction, swing float64 }

// minSwing returns the smallest significant change in a share: 0.1 or, for small samples, four
// standard deviations of the difference between two windows. Random noise exceeds four standard
// deviations once in 16,000 comparisons.
func minSwing(mean float64, responses int) float64 {
	return max(0.1, 4*math.Sqrt(2*mean*(1-mean)/float64(responses)))
}

// turns counts how often a series of shares changes from rising to falling or back, ignoring
// insignificant changes.
func turns(shares []share) int {
	n, direction := 0, 0.0 // 1 is up, -1 is down
	low, high, extreme := shares[0].fraction, shares[0].fraction, 0.0
	for _, s := range shares {
		x := s.fraction
		switch {
		case direction == 0: // no move yet: measure from the extremes so far
			low, high = min(low, x), max(high, x)
			if x-low > s.swing {
				direction, extreme = 1, x
			} else if high-x > s.swing {
				direction, extreme = -1, x
			}
		case (x-extreme)*direction > 0:
			extreme = x
		case (extreme-x)*direction > s.swing:
			n, direction, extreme = n+1, -direction, x
		}
	}
	return n
}

func (m measure) totals() Totals {
	s, times := m.sums(), m.mergedTTFT(m.from, m.to)
	return Totals{
		Requests: s.requests, Errors: s.errors, Cut: s.cut, Resumed: s.resumed, Forwarded: s.forwarded, Away: s.away, Late: s.late,
		P50: times.Quantile(0.5), P99: times.Quantile(0.99), P999: times.Quantile(0.999),
		Overshoot: m.overshoot(nil).x, Recovered: m.recoveryTime(), Turns: int(m.turns(nil).x),
	}
}

// recoveryTime returns the time to recover from the first fault after the warm-up.
func (m measure) recoveryTime() time.Duration {
	m.from = int(m.drill.FirstFault() / time.Second)
	if m.from >= m.to {
		return 0
	}
	v := m.recovered()
	if !v.ok {
		return Never
	}
	return time.Duration(v.x) * time.Second
}

func sum(list []float64) float64 {
	total := 0.0
	for _, x := range list {
		total += x
	}
	return total
}
