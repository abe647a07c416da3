package cachesize

import (
	"cmp"
	"math"
	"time"
)

const (
	// Pods that report sizes within alikeShare of each other have equal caches.
	alikeShare = 0.05

	// A reported size stands while the measured one is within trustedShare of it.
	trustedShare = 0.2

	// A cache that has kept more than it reports, and has never been full, is taken to hold guessFactor times what it has proven.
	// Its conversations then fill about the share that autoscalers aim at.
	guessFactor = 1.5

	// No engine is known to keep less than a tenth of what it reports. Misses at a lower depth have another cause.
	// That tenth of the reported size therefore counts as proven from the start.
	mostOverstated = 10

	// A cache has collapsed if less than collapseShare of the reused tokens are hits.
	collapseShare = 0.6

	// A limit falls only by more than steadyShare, so that the demand does not follow the noise of the windows.
	steadyShare = 0.1

	// After a restart or an edit, each conversation misses once at a depth that the cache has proven. A collapse at such depths
	// refutes the proof only if it lasts for refutedAfter.
	refutedAfter = 5 * time.Minute

	// The evidence is kept in periods that each last periodLasts, or until they have minReturns. The last fewPeriods show a collapse
	// soon, and all together show its depth.
	periodLasts = 20 * time.Second
	fewPeriods  = 2
	maxPeriods  = 24

	judgeEvery   = 2 * time.Second
	settlesAfter = periodLasts
)

// Shown is what the hits and misses of some pods have shown about each one's cache, in tokens.
type Shown struct {
	// Reported is the pods' own figure, or 0 if they have none.
	Reported int64 `json:"reported"`
	// Proven is what the cache is known to keep. Limit is where it was found to end, or 0 if it has never been full.
	Proven int64 `json:"proven"`
	Limit  int64 `json:"limit,omitempty"`
}

// Estimate is the size of the caches of all pods of a model that report about the same size.
type Estimate struct {
	Shown
	periods []*window // oldest first
	began   time.Time // when the last period did
	judged  time.Time

	hitsBeyond bool // recent requests have had hits deeper than the reported size

	hasHitAll bool      // some window has had no misses
	collapsed time.Time // since when the misses have contradicted the proof

	unsettled   int64 // a depth that a run of hits seemed to reach at unsettledAt
	unsettledAt time.Time
}

// Covers reports whether the estimate is for a pod that reports the given size.
func (e *Estimate) Covers(reported int64) bool {
	return isWithin(reported, e.Reported, alikeShare)
}

func isWithin(value, of int64, share float64) bool {
	return math.Abs(float64(value-of)) <= share*float64(of)
}

// Tokens returns the best figure for the cache of a pod that reports the given size, or 0 if there is none.
func (e *Estimate) Tokens(reported int64) int64 {
	// Misses show only that the cache is no larger than Limit. It takes hits to show that it is larger than it says.
	switch measured := max(e.Limit, e.Proven); {
	case e.Limit > 0 && !isWithin(reported, measured, trustedShare) && (measured < reported || e.Proven >= reported):
		return measured
	case e.Limit == 0 && reported > 0 && float64(e.Proven) > (1+steadyShare)*float64(reported):
		return int64(guessFactor * float64(e.Proven))
	default:
		return reported
	}
}

// Assured returns the tokens that a pod's cache can be relied on to keep.
func (e *Estimate) Assured() int64 { return max(e.Proven, e.Reported/mostOverstated) }

// Evicts reports whether the text beyond [Estimate.Tokens] should be taken as lost. It should not from the first sign that the
// cache keeps more than it reports, as with CPU offload, until its real end has been found.
func (e *Estimate) Evicts() bool {
	return e.Limit > 0 || e.Reported > 0 && !e.hitsBeyond && e.Tokens(e.Reported) == e.Reported
}

// horizon returns the depth beyond which no text is expected to be a hit.
func (e *Estimate) horizon() int64 {
	const margin = 4 // also more than any engine is known to understate its size
	return cmp.Or(margin*e.Tokens(e.Reported), math.MaxInt64)
}

// current returns the period that gets new evidence.
func (e *Estimate) current() *window {
	if len(e.periods) == 0 {
		e.periods = []*window{{}}
	}
	return e.periods[len(e.periods)-1]
}

// judge applies the evidence if that is due.
func (e *Estimate) judge(now time.Time) {
	if now.Sub(e.judged) < judgeEvery || e.current().returns == 0 {
		return
	}
	e.judged = now
	e.began = cmp.Or(e.began, now)
	if latest := joined(e.periods[max(0, len(e.periods)-fewPeriods):]); latest.returns >= minReturns {
		all := joined(e.periods)
		if expected, seen := all.hitsBeyond(e.Limit); seen >= max(manyHits, expected/2) {
			e.Limit = 0 // the misses that set it had another cause
		}
		e.apply(now, latest.judge(), all.judge())
		expected, seen := all.hitsBeyond(e.Reported)
		e.hitsBeyond = seen >= max(1, expected)/2
	}
	if now.Sub(e.began) >= periodLasts && e.current().returns >= minReturns {
		e.periods = append(e.periods[max(0, len(e.periods)+1-maxPeriods):], new(window))
		e.began = now
	}
}

// apply updates the figures by what the latest periods show, and what all show.
func (e *Estimate) apply(now time.Time, latest, all finding) {
	e.followRun(now, latest)
	e.Proven = max(e.Proven, all.reached)
	e.checkProof(now, all)
	f := all
	if all.ends == 0 && e.Limit == 0 && latest.isCollapse() {
		f = latest
	}
	isPlausible := f.ends >= max(e.Reported/mostOverstated, e.Proven-int64(steadyShare*float64(e.Proven)), 1)
	isLower := e.Limit == 0 || float64(f.ends) < (1-steadyShare)*float64(e.Limit) // only hits show that a cache is larger
	// Text that a template or a client changes misses at any depth. Evicted text misses only beyond some depth, so those misses
	// either begin as the depths grow, or leave the shallow text alone.
	isEviction := e.hasHitAll || f.lacksDeepHits
	switch {
	case isPlausible && isLower && isEviction:
		e.Limit = f.ends
	case float64(e.Proven) > (1+trustedShare)*float64(e.Limit):
		e.Limit = 0
	}
}

// followRun proves the depths of a run of hits once it has lasted a little longer. The deepest prompts may still wait inside the
// pod, and their misses would then end the run.
func (e *Estimate) followRun(now time.Time, latest finding) {
	if latest.hitShare < 1-blurShare {
		e.unsettled = 0
		return
	}
	e.hasHitAll = true
	if e.unsettled == 0 || now.Sub(e.unsettledAt) >= settlesAfter {
		e.Proven = max(e.Proven, e.unsettled)
		e.unsettled, e.unsettledAt = latest.reached, now
	}
}

// checkProof drops a proof that the misses have long contradicted, as after an operator has reduced the offload.
func (e *Estimate) checkProof(now time.Time, f finding) {
	switch {
	case !f.isCollapse() || f.ends >= e.Proven:
		e.collapsed = time.Time{}
	case e.collapsed.IsZero():
		e.collapsed = now
	case now.Sub(e.collapsed) >= refutedAfter && f.lacksDeepHits:
		e.Proven = f.reached
	}
}

func (f finding) isCollapse() bool { return f.ends > 0 && f.hitShare < collapseShare }
