package capacity

import "math"

const (
	// roundsBetweenTrials is how many rounds of requests a pod serves at its limit before a higher limit is tried. Trials
	// are spaced out because each keeps a longer queue inside the pod for about eight rounds.
	roundsBetweenTrials = 24

	// minGain is the factor by which throughput must differ, beyond its noise, to count as changed.
	minGain = 1.05

	// If a trial raises throughput by a factor above promisingGain, but noise could explain that, the trial is repeated to
	// collect more samples, up to maxRepeats times.
	promisingGain = 1.3
	maxRepeats    = 7

	// noiseFactor converts the standard error of a throughput into a margin of error. It is large because the requests in
	// one queue wait for each other, so their latencies are far from independent.
	noiseFactor = 12
)

// trial tests whether a limit is too low. It compares the pod's throughput in a round at the limit with its throughput in a
// round at twice the limit. The test costs no throughput, because the extra requests at worst wait inside the pod.
type trial struct {
	running        bool
	within, beyond level   // the averages of the requests at the limit, and at twice the limit
	rounds         int     // the rounds at the limit since the last trial
	repeats        int     // how often the current trial has been repeated
	usual          float64 // the throughput beyond the limit when it was last measured; 0 if unknown
}

// refutes records the completed request s. It reports whether s concludes a trial in which the pod's throughput was clearly
// higher beyond limit than at limit, which means that limit is too low.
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

// endRound ends a round at the limit. It starts a trial if one is due, or if a fall in throughput suggests that the
// workload has changed.
func (t *trial) endRound() {
	t.rounds++
	isDue := t.usual == 0 || t.repeats > 0 || t.rounds >= roundsBetweenTrials
	hasFallen := t.usual > t.within.throughput()*(minGain+t.within.noise())
	if t.running = isDue || hasFallen; !t.running {
		t.within = level{}
	}
}

// conclude ends a round at twice the limit, and reports whether throughput was clearly higher than at the limit. If the
// gain is promising but unclear, it arranges for the trial to be repeated.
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
