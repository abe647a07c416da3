package preflight

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Empties is how long a region that is being drained is expected to take until it has no request left,
// given what it says of its models, and for how long clients can still come by answers of before. It is
// false if the region has requests and does not say how long they take.
//
// Most answers of models are short and few are long, which is close to lengths without a memory: however
// long a request has run, it is expected to run for a mean residence more, and of k that run the last ends
// after 1 + 1/2 + … + 1/k of them. Of 10 that take 8 s that is 23 s. It is an expectation: one long stream
// outlasts it, and requests that all take as long are done after a single mean.
func Empties(models []regions.ModelStatus, coming time.Duration) (time.Duration, bool) {
	last := time.Duration(0)
	for _, m := range models {
		requests := float64(m.InFlight) + float64(m.Queued)
		if requests == 0 {
			continue // and as few will come
		}
		if m.Residence <= 0 {
			return 0, false
		}
		mean := float64(m.Residence.Duration())
		// While some wait, all slots stay taken; those who run then are the last.
		running, begins := requests, 0.0
		if m.Queued > 0 {
			running, begins = max(1, float64(m.InFlight)), float64(m.Wait.Duration())
		}
		if coming > 0 {
			// Caches were filled at all times alike, so that they run out evenly, and so does what comes.
			// Of those who run now e^-x are left at the end, x means later, beside the youngest who came.
			x := float64(coming) / mean
			running *= math.Exp(-x) + (1-math.Exp(-x)*(1+x))/x
			begins = max(begins, float64(coming))
		}
		last = max(last, time.Duration(begins+mean*inRow(running)))
	}
	return last, true
}

// inRow is 1 + 1/2 + … + 1/k, for a k that is expected and so need not be whole.
func inRow(k float64) float64 {
	if k < 1 {
		return k // most likely there is none
	}
	const euler = 0.5772
	return math.Log(k) + euler + 1/(2*k)
}
