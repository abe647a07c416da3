package retry

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool"
)

// If two pods in a row die while they run a request, it is suspected of crashing them. That is no proof, because the pods of a
// machine that is reclaimed also die one after another. The request therefore waits until no more pods die. It may then get one
// more attempt, its crash retry:
//
//   - on any pod, if pods that it did not run on have died too;
//   - on any but a region's last pod, if the timing of the deaths does not point to this request.

const (
	// noticeDeath is how long health checks may take to notice the death of an idle pod.
	noticeDeath = time.Second
	// longestCrashWait bounds the wait while pods go on dying.
	longestCrashWait = 30 * time.Second
)

// crashRetry is the state of a request's crash retry. A request gets at most one.
type crashRetry struct {
	at               *pool.Lease // the attempt that ended in the second death
	decided, granted bool
}

// isGrantedAt reports whether the request has been granted its crash retry after the attempt r.
func (a crashRetry) isGrantedAt(r Result) bool { return a.granted && a.at == r.Dest.Pod }

// decideCrashRetry grants the crash retry if the request may not have caused the deaths, by taking one death off its count. It
// returns how long to wait first to see whether more pods die, or 0 if there is nothing more to decide.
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
		return 0 // the request does not count as a cause of crashes, so its client may repeat it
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

// mayGetCrashRetry reports whether nothing but two pod deaths prevents a retry, and both pods are engines in this region. Routers
// do not qualify, because one worker's death can take several of them down. Nor do deaths that were counted elsewhere, because
// nothing is known about them.
func (k *kills) mayGetCrashRetry(r Result, f Facts) bool {
	if r.At != Pod || !r.mayBeDeath() || k.crashRetry.decided || k.elsewhere > 0 {
		return false
	}
	canGoOn := f.Stream == Interrupted || f.Replayable && r.Stage != Shown && !f.Held
	lacksReplay := len(k.uncounted) > 0 && k.count() == 1 && f.Stream == NotResuming && f.Rerun < Always
	return canGoOn && (k.count() == MaxKills || lacksReplay)
}

// causedBothCrashes reports whether the timing of two deaths points to this request. If the second pod also ran other crash
// suspects, both deaths must have come right after this request arrived, and equally soon.
func causedBothCrashes(first, second podFailure, deaths []pool.Death) bool {
	isEarly, isRepeat := max(first.after, second.after) < steadyFlow, isSamePoint(first.after, second.after)
	if slices.ContainsFunc(deaths, func(d pool.Death) bool { return d.Pod == second.lease.Pod().ID && d.Suspects > 1 }) {
		return isEarly && isRepeat
	}
	// A resumed stream starts where the output stopped, so it would crash the second pod before any output, whatever the times.
	return isEarly || isRepeat || first.shown && !second.shown
}
