package capacity

import "math"

const (
	// roundsBetweenTrials is how many rounds of requests a pod serves at its limit until a higher one is tried. A trial
	// keeps a longer queue in the pod for about eight.
	roundsBetweenTrials = 24

	// minGain is the factor by which throughput must differ, beyond its noise, to count as changed.
	minGain = 1.05

	// A trial with a gain of promisingGain that may be noise is extended, up to maxRepeats times.
	promisingGain = 1.3
	maxRepeats    = 7

	// noiseFactor converts a standard error to a margin. It is large because the requests in one queue wait for each
	// other, so their latencies are far from independent.
	noiseFactor = 12
)

// trial tests a limit by comparing a round of requests at it with a round at twice as many. That costs no throughput.
type trial struct {
	running        bool
	within, beyond level
	rounds         int     // at the limit since the last trial
	repeats        int     // of the current trial
	usual          float64 // the throughput beyond the limit at that time; 0 if unknown
}

// refutes records a request, and reports whether the pod has turned out to complete more of them beyond the limit.
func (t *trial) refutes(limit int, s Sample) bool {
	enough := (1 + t.repeats) * max(minRound, limit/2)
	isAtLimit := 2*s.Position > limit && 2*s.Position <= 3*limit
	switch {
	case t.running && 2*s.Position > 3*limit:
		t.beyond.add(s, Unlimited)
		return t.beyond.samples >= enough && t.conclude()
	case !t.running && isAtLimit:
		if t.within.add(s, Unlimited); t.within.samples >= enough {
			t.endRound()
		}
	}
	return false
}

// endRound starts a trial if one is due, or if a fall in throughput suggests that the workload has changed.
func (t *trial) endRound() {
	t.rounds++
	isDue := t.usual == 0 || t.repeats > 0 || t.rounds >= roundsBetweenTrials
	hasFallen := t.usual > t.within.throughput()*(minGain+t.within.noise())
	if t.running = isDue || hasFallen; !t.running {
		t.within = level{}
	}
}

// conclude ends a round beyond the limit, and reports whether throughput has clearly risen.
func (t *trial) conclude() bool {
	gain := t.beyond.throughput() / t.within.throughput()
	isClear := gain > minGain+math.Hypot(t.within.noise(), t.beyond.noise())
	if !isClear && gain > promisingGain && t.repeats < maxRepeats {
		t.running = false
		t.repeats++
		return false
	}
	*t = trial{usual: t.beyond.throughput()}
	return isClear
}

// noise returns a bound on the relative error of the level's throughput.
func (l *level) noise() float64 { return noiseFactor * l.scatter / math.Sqrt(float64(l.samples)) }
