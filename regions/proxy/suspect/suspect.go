// Package suspect finds a pod that fails the requests that its peers serve, without running any request twice.
//
// An error alone does not tell a broken pod from a bad input. So a pod that has served nothing since an error is
// skipped, for twice as long after each further one. Bad inputs then fail on its peers too, and a healthy pod soon
// gets a good one. Only a broken pod goes on failing alone.
package suspect

import (
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// A pod is skipped for up to maxGap turns in a row, and up to maxJitter more.
	maxGap, maxJitter = 128, 16
	// skipFor is how long after its latest error a pod may be skipped.
	skipFor = time.Minute

	// A pod is broken after at least minContrasts contrasts, if bad inputs explain them with less than maxChance.
	minContrasts = 5
	maxChance    = 1e-8
)

// suspicion is what has happened since the first of a pod's consecutive errors.
type suspicion struct {
	first, latest time.Time
	senders       sender.Recent // those that got the errors
	errors        int           // since the pod was last ejected

	gap    int // turns to skip between two requests
	skips  int // those that are left
	jitter rand.PCG

	peersServed, peersErred int  // results of the same senders on other pods
	servedSinceError        bool // by a peer, and none has erred since
	contrasts               int  // errors between which peers have served
}

// concerns reports whether a sender's requests are steered and counted. A few senders affect only their own.
func (s *suspicion) concerns(by sender.ID) bool {
	return s.senders.InLatestFew(by) || s.senders.Since(time.Time{}) > sender.Few
}

// takeTurn reports whether the pod keeps a request for which the balancer has chosen it.
func (s *suspicion) takeTurn(now time.Time, by sender.ID) bool {
	switch {
	case !s.concerns(by), now.Sub(s.latest) > skipFor:
		return true
	case s.skips > 0:
		s.skips--
		return false
	default:
		s.setGap(s.gap)
		return true
	}
}

// setGap starts a run of skips. Its length varies, or a client's cycle of inputs could give one pod all the bad ones.
func (s *suspicion) setGap(gap int) {
	s.gap = gap
	s.skips = gap + rand.New(&s.jitter).IntN(1+min(s.contrasts, maxJitter))
}

// addError records the pod's error. Requests that ran together count once, since one input can fail a whole batch.
func (s *suspicion) addError(now time.Time, r Request) {
	s.errors++
	s.senders.Add(now, r.By)
	if r.Begun.Before(s.latest) {
		return
	}
	s.latest = now
	s.setGap(min(max(1, 2*s.gap), maxGap))
	if s.servedSinceError {
		s.contrasts++
	}
	s.servedSinceError = false
}

// comparesWith reports whether a request on another pod is of the kind that this pod has failed.
func (s *suspicion) comparesWith(r Request) bool { return s.concerns(r.By) && !r.Begun.Before(s.first) }

// isProven reports whether chance cannot explain that this pod had only errors, by Fisher's exact test.
func (s *suspicion) isProven() bool {
	const maxFactors = 1000 // bounds the work
	chance := 1.0
	for i := 1; i <= min(s.contrasts, maxFactors); i++ {
		chance *= float64(s.peersErred+i) / float64(s.peersErred+s.peersServed+i)
	}
	return s.contrasts >= minContrasts && chance < maxChance
}
