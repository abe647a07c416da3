package capacity

import "time"

// overload is the multiple of its knee that a pod's load must reach for the pod to be found full. That factor spans more than
// two levels of the curve, so a workload that merely slows down at a constant concurrency is not mistaken for a full pod.
const overload = 3

// throughput finds the concurrency beyond which a pod completes no more requests per second. It uses the latency of
// requests and the order in which they end.
//
// The two kinds of evidence complement each other. If requests are of similar length, latency gives an exact result. If
// their lengths differ, the order does: short requests overtake long ones on a pod that runs them side by side, but rarely
// in a queue.
type throughput struct {
	curve      curve
	parallel   recentMax // the most requests that may recently have run side by side
	together   together
	overtaking overtaking
	spread     spread
	proven     int       // the highest concurrency that has raised the throughput
	running    recentMax // the most requests that have certainly run side by side recently

	found   int  // the knee of a pod that was found full; otherwise 0
	refuted bool // a trial has shown that the last limit, measured or configured, was too low
	trial   trial
}

// knee returns the concurrency that fills the pod, or 0 if that is unknown or a trial has refuted it. Any other result is
// at least batch, the batch size in the pod's configuration.
func (t *throughput) knee(batch int) int {
	if t.refuted {
		return 0
	}
	return max(t.found, batch)
}

// admits returns the load at which the pod gets no more requests: limit, or twice limit while a trial is running.
func (t *throughput) admits(limit int) int {
	if t.trial.running {
		return 2 * limit
	}
	return limit
}

// add records the completed request s, and finds, raises or tests the pod's knee. batch is the configured batch size, or 0.
func (t *throughput) add(now time.Time, s Sample, batch int) {
	confirmed := t.overtaking.add(s)
	sideBySide := max(confirmed+1, t.together.add(now, s))
	t.parallel.add(max(sideBySide, s.MayHaveOvertaken+1), max(s.Position, 2*minRound))
	if mayHavePassedQueue := s.Overtook > 2*confirmed+minRound; mayHavePassedQueue {
		return
	}
	top := levelOf(s.Position)
	t.curve[top].add(s, max(s.Position/2, minRound)) // the average is short, so that a load that rises through the level renews it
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
			s.Position = (s.Position + size - 1) / size * size // s ended together with the last request of its batch
		}
		if t.trial.refutes(withNextBatch(known), s) {
			t.raise(known, batch)
		}
	}
}

// raise acts on a trial that has shown knee to be too low. If knee is below twice the configured batch, raise only doubles
// it; otherwise it discards the knee. Two trials are thus needed to discard a pod's configuration, because among many pods
// one wins a trial by chance, and without a limit that pod would get the backlog of all the others.
func (t *throughput) raise(knee, batch int) {
	t.spread.share = 0
	if t.refuted = knee >= 2*batch; !t.refuted {
		t.found, t.trial = 2*knee, trial{}
	}
}

// measure updates what the pod has proven after the completed request s, and returns the concurrency beyond which the pod's
// throughput does not seem to rise. top is the index of s's level in the curve. overtaken is the number of others that
// several recent requests have each overtaken, and sideBySide is the number of requests that the order of completion shows
// to have run at once.
func (t *throughput) measure(s Sample, top, overtaken, sideBySide int) (knee int) {
	running := max(overtaken+1, 1+min(s.Overtook, 2*overtaken), t.together.batch)
	t.proven = max(t.proven, running, sideBySide)
	knee, rises := t.curve.knee(top)
	bound := t.spread.add(s, max(running, sideBySide))
	if bound < knee && t.curve.hasQueue(top, bound) {
		knee, rises = bound, false
	}
	if at := &t.curve[levelOf(max(1, knee))]; rises && t.knee(0) == 0 && at.samples >= minRound/2 {
		// The more the requests' lengths differ, the more overtaking a real concurrency of knee would have caused. The
		// overtaking that was seen therefore caps what the curve can prove.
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

// withoutQueue estimates how long the request s would have taken if it had not waited behind others inside the pod. It
// assumes that the pod worked through the s.Position requests as many at a time as the pod is known to run.
func (t *throughput) withoutQueue(s Sample, batch int) time.Duration {
	running := max(1, t.parallel.value(), batch)
	if t.found == 0 && t.together.batch < 2 { // proven is not used for a full pod, whose curve overstates the knee
		running = max(running, t.proven)
	}
	return s.Took * time.Duration(running) / time.Duration(max(running, s.Position))
}
