package retry

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Two deaths in a row do not prove that a request kills pods, because the pods of a machine that is reclaimed also die in
// turn. Such a request waits until no more pods die. It then gets one more try:
//
//   - on any pod, if more pods have died than it ran on;
//   - on any but a region's last pod, if the deaths do not single it out.

const (
	// noticeDeath is how long health checks may take to notice the death of an idle pod.
	noticeDeath = time.Second
	// longestCrashWait bounds the wait while pods go on dying.
	longestCrashWait = 30 * time.Second
)

// crashRetry is the state of a request's one appeal.
type crashRetry struct {
	at               *pool.Lease // the attempt that ended in the second death
	decided, granted bool
}

// isGrantedAt reports whether the death of the attempt's pod has been excused.
func (a crashRetry) isGrantedAt(r Result) bool { return a.granted && a.at == r.Dest.Pod }

// decideCrashRetry takes one death off the count if the request may be innocent. It returns how long to wait for the evidence,
// or 0 if there is nothing more to decide.
func (p *Policy) decideCrashRetry(now time.Time, r Result, f Facts) time.Duration {
	k := &p.kills
	if !k.mayGetCrashRetry(r, f) {
		return 0
	}
	failures := slices.Concat(k.uncounted, k.failures)
	first, second := failures[len(failures)-2], failures[len(failures)-1]
	pause := min(2*second.at.Sub(first.at), lateDeath) + noticeDeath // the longest that is expected between two deaths
	deaths := slices.DeleteFunc(r.Dest.Pod.Deaths(), func(d pool.Death) bool { return d.At.Before(first.at.Add(-pause)) })
	otherPodsDied := slices.ContainsFunc(deaths, func(d pool.Death) bool {
		return !slices.ContainsFunc(failures, func(f podFailure) bool { return f.lease.Pod().ID == d.Pod })
	})
	if !otherPodsDied && k.count() < MaxKills {
		return 0 // nothing is held against the request, so its client may repeat it
	}
	if k.crashRetry.at == nil {
		k.crashRetry.at = r.Dest.Pod
		r.Dest.Pod.RecordCrashSuspect(now)
	}
	last := second.at
	if n := len(deaths); n > 0 && deaths[n-1].At.After(last) {
		last = deaths[n-1].At
	}
	if wait := min(last.Add(pause).Sub(now), second.at.Add(longestCrashWait).Sub(now)); wait > 0 {
		return wait
	}
	k.crashRetry.decided = true
	if otherPodsDied || !causedBothCrashes(first, second, deaths) && p.Search.AvoidLastPods(now) {
		k.crashRetry.granted = true
		k.uncounted, k.failures = failures[:len(failures)-1], failures[len(failures)-1:]
		p.Tries.RefundReplay()
	}
	return 0
}

// mayGetCrashRetry reports whether only two deaths stop the request, and both are of this region's engines. One worker's
// death can take several routers down, and nothing is known about the deaths that are counted elsewhere.
func (k *kills) mayGetCrashRetry(r Result, f Facts) bool {
	if r.At != Pod || !r.mayBeDeath() || k.crashRetry.decided || k.elsewhere > 0 {
		return false
	}
	canGoOn := f.Stream == Interrupted || f.Replayable && r.Stage != Shown && !f.Held
	lacksReplay := len(k.uncounted) > 0 && k.count() == 1 && f.Stream == NotResuming && f.Rerun < Always
	return canGoOn && (k.count() == MaxKills || lacksReplay)
}

// causedBothCrashes reports whether two deaths point to this request. If it shares them with other requests, both must have come
// right after its arrival, and equally soon.
func causedBothCrashes(first, second podFailure, deaths []pool.Death) bool {
	isEarly, isRepeat := max(first.after, second.after) < steadyFlow, isSamePoint(first.after, second.after)
	if slices.ContainsFunc(deaths, func(d pool.Death) bool { return d.Pod == second.lease.Pod().ID && d.Suspects > 1 }) {
		return isEarly && isRepeat
	}
	// A continuation begins at the point where the output has stopped, so its time says nothing.
	return isEarly || isRepeat || first.shown && !second.shown
}
