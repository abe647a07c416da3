package retry

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// MaxKills is the number of pods that must die while they run a request for it to be considered the cause. The request is then
// not sent again, and its client gets the error. See crashretry.go for the exceptions.
const MaxKills = 2

// steadyFlow is how long a stream must flow to show that it does not kill a pod at once.
const steadyFlow = time.Second

// lateDeath is how long a pod must run a request for its death to suggest another cause, such as a restart.
const lateDeath = 8 * time.Second

// kills counts the pods that have died, one after another, while they ran a request.
type kills struct {
	elsewhere  int // in other regions, or during a client's earlier try
	failures   []podFailure
	flowed     time.Duration // Result.Flowed of the latest failure
	uncounted  []podFailure  // earlier failures that no longer count as kills; they have still used up replays
	crashRetry crashRetry
}

// podFailure is an attempt that failed on a pod. The pod may be found dead only later.
type podFailure struct {
	lease *pool.Lease
	dead  bool
	at    time.Time
	after time.Duration // since the attempt began
	shown bool          // the attempt had streamed output
}

// note updates the count after an attempt. Steady output clears it. A second call for the same attempt has no effect.
func (k *kills) note(now time.Time, r Result, fate Fate) {
	known := slices.ContainsFunc(k.failures, func(f podFailure) bool { return f.lease == r.Dest.Pod })
	if known {
		return
	}
	// A request that crashes pods at one point of its output would do so again before the resumed stream had any output.
	passedThatPoint := r.Flowed > 0 && k.flowed >= steadyFlow
	if r.Flowed >= steadyFlow || passedThatPoint {
		*k = kills{}
	}
	if r.At.Local() && r.mayBeDeath() {
		after := now.Sub(r.Begun)
		if after >= lateDeath && k.count() > 0 && !k.repeats(now, after) {
			*k = kills{uncounted: k.failures, crashRetry: k.crashRetry}
		}
		k.failures = append(k.failures, podFailure{r.Dest.Pod, fate == Dead, now, after, r.Flowed > 0})
		k.flowed = r.Flowed
	}
	if r.Kills > 0 {
		k.elsewhere += max(0, r.Kills-k.count())
		k.flowed = r.Flowed
	}
}

// repeats reports whether an earlier attempt failed after about the same time, on a pod that is still down. That points to the
// request: one that crashes pods slowly does so at the same point of its work, whereas a rolling restart waits for each pod to
// return.
func (k *kills) repeats(now time.Time, after time.Duration) bool {
	return slices.ContainsFunc(k.failures, func(f podFailure) bool {
		return isSamePoint(f.after, after) && !f.lease.Verdict(now).State.Takes()
	})
}

// isSamePoint reports whether two attempts ran for about the same time.
func isSamePoint(first, second time.Duration) bool { return (second - first).Abs() <= second/4 }

func (k *kills) count() int {
	n := k.elsewhere
	for i, f := range k.failures {
		samePod := func(later podFailure) bool { return later.lease.Pod().ID == f.lease.Pod().ID }
		diedLater := f.lease.PodWentDown() && !slices.ContainsFunc(k.failures[i+1:], samePod)
		if f.dead || diedLater {
			n++
		}
	}
	return n
}

// Kills returns how many pods have died in a row while they ran the request.
func (p *Policy) Kills() int { return p.kills.count() }

// MayCopyAgain reports whether another copy of the request may follow one that has ended. If one pod has already died with the
// request, the original's pod may be dying too. The next copy then waits until that pod has survived a silence of
// [evict.LongSilence].
func (p *Policy) MayCopyAgain(silence time.Duration) bool {
	if silence < evict.LongSilence {
		return p.Kills() == 0
	}
	return p.Kills() < MaxKills
}

// CarryKill records that a pod died with the request before it came here. A caller can report only one such death, so that a
// false report cannot fail a request by itself.
func (p *Policy) CarryKill() { p.kills.elsewhere = 1 }

// FailedOn returns the pods whose death would count toward [Policy.Kills].
func (p *Policy) FailedOn() []*pool.Lease {
	var leases []*pool.Lease
	for _, f := range p.kills.failures {
		leases = append(leases, f.lease)
	}
	return leases
}

// IsCrashSuspect reports whether a pod has died with the request, so that another death would end its retries. The next pod
// should then be checked first, and get a new connection, so that the request is not blamed for a pod that was already dying.
func (p *Policy) IsCrashSuspect() bool { return p.Kills() > 0 }
