// Package podqueue finds out how long a request has waited inside a pod, which no engine reports to a client that leaves.
//
// Engines start requests in order. A request has therefore waited for as long as the pod held as many earlier ones as it
// runs at once. The package performs no I/O.
package podqueue

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// slack is how far the times that the agent sees may differ from the pod's.
	// A request that began to run within this time of its end, and within the last 5% of its wait, is not billed.
	slack = 100 * time.Millisecond
	// reportLasts spans one scrape of the engines that are scraped most rarely.
	reportLasts = 4 * time.Second
	// widthLasts is how long a pod is remembered to have run several requests at once. It may be reconfigured.
	widthLasts = time.Hour
	// remembered is the number of ended requests that a history holds.
	remembered = 64
)

// Request is a request that a pod holds or has held.
type Request struct {
	Sent   time.Time
	Output time.Time // when its first output arrived, or zero
	Ended  time.Time // zero while the pod holds it
}

// overtook reports whether r has had output although it was clearly sent after other.
func (r Request) overtook(other Request) bool {
	return !r.Output.IsZero() && r.Sent.Sub(other.Sent) > slack
}

// History holds what the ended requests of one pod and model have shown. The zero value is empty.
type History struct {
	ended []Request // oldest first
	// overtaker is the last request to be sent that has had output.
	overtaker Request
	width     int
	widthAt   time.Time
}

// End adds a request that has ended.
func (h *History) End(r Request) {
	if len(h.ended) == 2*remembered {
		h.ended = slices.Delete(h.ended, 0, remembered)
	}
	h.ended = append(h.ended, r)
	if !r.Output.IsZero() && r.Sent.After(h.overtaker.Sent) {
		h.overtaker = r
	}
}

// Widen notes how many of the pod's other requests have run beside one that has ended with output.
func (h *History) Widen(r Request, held []Request) {
	width := 1
	for _, other := range held {
		if hasLongRun := !other.Output.IsZero() && r.Ended.Sub(other.Output) > slack; hasLongRun || r.overtook(other) {
			width++
		}
	}
	if width >= h.Width(r.Ended) {
		h.width = width
		h.widthAt = r.Ended
	}
}

// Width returns the most requests that the pod was recently seen to run at once, or 1.
func (h *History) Width(now time.Time) int {
	if now.Sub(h.widthAt) > widthLasts {
		return 1
	}
	return h.width
}

// ReportedWidth returns how many requests an engine says that it runs at once while it holds r, or 0 if it does not say.
func ReportedWidth(f *core.Facts, r Request) int {
	switch isCurrent := f.At.After(r.Sent) && r.Ended.Sub(f.At) <= reportLasts; {
	case isCurrent && f.Waiting > 0 && f.Active > 0:
		return f.Active
	case f.Source == core.SlotsReported:
		return f.Slots
	default:
		return 0
	}
}

// Wait returns how long a request that has ended without output is known to have waited in a pod that runs width requests at
// once, and whether it never started. held are the pod's other requests.
func (h *History) Wait(r Request, held []Request, width int) (waited time.Duration, onlyWaited bool) {
	overtook := func(other Request) bool { return other.overtook(r) }
	if width <= 0 {
		return 0, false
	}
	ahead, producing := 0, 0
	for _, other := range held {
		hasOutput := !other.Output.IsZero()
		if hasOutput {
			producing++
		}
		if isEarlier := other.Sent.Before(r.Sent); isEarlier || hasOutput {
			ahead++
		}
	}
	if producing > width || overtook(h.overtaker) || slices.ContainsFunc(held, overtook) {
		return 0, false
	}
	started := r.Ended
	for i := len(h.ended) - 1; i >= 0 && ahead < width; i-- {
		if h.ended[i].Sent.Before(r.Sent) {
			started = h.ended[i].Ended
			ahead++
		}
	}
	waited = started.Sub(r.Sent)
	if ahead < width || waited <= 0 {
		return 0, false
	}
	// Clients with one timeout leave together, in no particular order. The pod has no time to start those at the back.
	return waited, r.Ended.Sub(started) <= min(slack, waited/20)
}
