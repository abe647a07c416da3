package probe

import "time"

// Most rounds of checks only confirm what requests have shown. A round that nothing in particular has made due is
// therefore postponed in two cases:
//
//   - The pod is delivering output, which counts as a passed check.
//   - The pod holds no request, and is one of so many that checking them all would take much of a core. A failure then
//     harms no client before a request arrives, and that request either fails to connect or ends the postponement.
//
// Requests do not show everything: a draining server keeps responding on open connections. Hence the limits below.
const (
	// maxIntervals and maxGap bound the time between two rounds of a pod that is delivering, in intervals and absolutely.
	maxIntervals = 4
	maxGap       = 2 * time.Second

	// gapPerIdlePod, times the number of pods, is the time between the rounds of a pod without requests. Up to 125 pods,
	// that is within the default interval. Idle pods thus get 250 rounds a second in all, unless that makes the time
	// more than idleFactor times that of a pod that is delivering.
	gapPerIdlePod = 4 * time.Millisecond
	idleFactor    = 2
)

// activity is what requests show about a pod.
type activity struct {
	requests int
	silence  time.Duration // since its last output
}

// postponement returns how long a healthy pod's routine round may wait before it is considered again, or at most zero
// if it must run. probed is the start of the previous round, and pods the size of the pool.
func (p Policy) postponement(now, probed time.Time, a activity, pods int) time.Duration {
	elapsed := now.Sub(probed)
	longest := min(maxIntervals*p.Every, maxGap)
	wait := min(p.Every-a.silence, longest-elapsed)
	if a.requests == 0 {
		wait = max(wait, min(time.Duration(pods)*gapPerIdlePod, idleFactor*longest)-elapsed)
	}
	return min(wait, p.Every)
}

// postponement returns how long a pod's round, which is due, may wait. early is the round's jitter, as a fraction of the
// interval.
func (r *Runner) postponement(w *watch, probed time.Time, early float64) time.Duration {
	if r.options.Activity == nil || !w.isRoutine() {
		return 0
	}
	var a activity
	a.requests, a.silence = r.options.Activity(w.id)
	r.mu.Lock()
	pods := len(r.watches)
	r.mu.Unlock()
	p := &r.options.Policy
	probed = probed.Add(-time.Duration(early * float64(p.Every)))
	return p.postponement(time.Now(), probed, a, pods)
}
