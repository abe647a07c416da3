package capacity

import "time"

// overload is the multiple of its knee that a pod must hold to be found full. It spans more than two levels of the
// curve, so a workload that only slows down at a constant concurrency does not reach it.
const overload = 3

// throughput finds the concurrency beyond which a pod completes no more requests, from their latency and order.
//
// The two complement each other. If requests are of similar length, latency is exact. If they are not, short ones
// overtake the others on a pod that runs them side by side, but rarely in a queue.
type throughput struct {
	curve      curve
	parallel   recentMax // requests that may have run side by side
	together   together
	overtaking overtaking
	spread     spread
	proven     int       // the highest concurrency that has raised the throughput
	running    recentMax // requests that have certainly run side by side

	found   int  // the knee of a pod that was found full; otherwise 0
	refuted bool // a trial has shown that the last limit, measured or configured, was too low
	trial   trial
}

// knee returns the concurrency that fills the pod, or 0 if none is known. It is at least the configured batch.
func (t *throughput) knee(batch int) int {
	if t.refuted {
		return 0
	}
	return max(t.found, batch)
}

// admits returns the limit, which is doubled during a trial.
func (t *throughput) admits(limit int) int {
	if t.trial.running {
		return 2 * limit
	}
	return limit
}

func (t *throughput) add(now time.Time, s Sample, batch int) {
	confirmed := t.overtaking.add(s)
	sideBySide := max(confirmed+1, t.together.add(now, s))
	t.parallel.add(max(sideBySide, s.MayHaveOvertaken+1), max(s.Position, 2*minRound))
	if mayHavePassedQueue := s.Overtook > 2*confirmed+minRound; mayHavePassedQueue {
		return
	}
	top := levelOf(s.Position)
	t.curve[top].add(s, max(s.Position/2, minRound)) // a load that rises through the level renews it
	knee, known := max(t.measure(s, top, confirmed, sideBySide), batch), t.knee(batch)
	isFull := t.curve[top].position >= float64(max(overload*knee, MinInferred+1))
	isNews := known == 0 || knee < known
	switch {
	case isFull && isNews:
		t.found, t.refuted, t.trial = knee, false, trial{usual: t.curve[top].throughput()}
	case known == 0:
	case sideBySide > known:
		t.found = sideBySide
	case t.trial.usual == 0 && knee <= known && s.Position > known+known/2+1:
		t.trial.usual = t.curve[top].throughput() // the curve confirms the configuration, so no trial is urgent
	default:
		if size := t.together.batch; size > 0 {
			s.Position = (s.Position + size - 1) / size * size // it has ended with the last of its batch
		}
		if t.trial.refutes(withNextBatch(known), s) {
			t.raise(known, batch)
		}
	}
}

// raise acts on a trial that has shown a knee to be too low. It takes two to discard the pod's configuration: of many pods,
// one wins a trial by chance, and would then get the backlog of all.
func (t *throughput) raise(knee, batch int) {
	t.spread.share = 0
	if t.refuted = knee >= 2*batch; !t.refuted {
		t.found, t.trial = 2*knee, trial{}
	}
}

// measure updates what the pod has proven, and returns the concurrency beyond which its throughput does not seem to rise.
func (t *throughput) measure(s Sample, top, overtaken, sideBySide int) (knee int) {
	running := max(overtaken+1, 1+min(s.Overtook, 2*overtaken), t.together.batch)
	t.proven = max(t.proven, running, sideBySide)
	knee, rises := t.curve.knee(top)
	bound := t.spread.add(s, max(running, sideBySide))
	if bound < knee && t.curve.hasQueue(top, bound) {
		knee, rises = bound, false
	}
	if at := &t.curve[levelOf(max(1, knee))]; rises && t.knee(0) == 0 && at.samples >= minRound/2 {
		// The more requests differ, the more of them would overtake others at that concurrency.
		plausible := float64(t.parallel.value()) / max(at.scatter, 1.0/maxGuess)
		t.proven = max(t.proven, min(knee, bound, int(plausible)))
	}
	if t.curve[top].samples >= minRound {
		running = max(running, min(bound, t.curve.leastRunning(top, min(knee, max(t.proven, t.found)))))
	}
	t.running.add(running, max(2*s.Position, 4*minRound))
	if size := t.together.batch; size > 0 && s.Position > 2*size && t.curve.hasQueue(top, size) {
		return max(size, running)
	}
	return max(knee, t.parallel.value())
}

// withoutQueue returns how long the request would have taken without waiting for others. Up to its position, the pod is
// assumed to have run as many at a time as it is known to.
func (t *throughput) withoutQueue(s Sample, batch int) time.Duration {
	running := max(1, t.parallel.value(), batch)
	if t.found == 0 && t.together.batch < 2 { // the knee of a full pod's curve errs on the high side
		running = max(running, t.proven)
	}
	return s.Took * time.Duration(running) / time.Duration(max(running, s.Position))
}
