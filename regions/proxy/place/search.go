package place

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Places are what there is to choose from, for all requests of a region.
type Places struct {
	// Pool gives out pods.
	Pool Pool
	// Spill gives out other regions when Pool refuses. Nil: never.
	Spill Spiller
	// Guests are the requests that other regions have sent here.
	Guests *Guests
}

const (
	// spillTries is how many regions are asked for one request: the row's best, and one
	// that may know better than the row. Each costs a round trip before the request waits
	// at home again.
	spillTries = 2

	// askAgain is when others are asked again for a request that has no pod to wait for
	// here: about as long as a full pool takes to end some of its sequences.
	askAgain = time.Second

	// forgiveAfter is when pods that failed a request are tried again, if there are no
	// others: a pod that was restarted is up by then, or never.
	forgiveAfter = time.Second
)

// Search is one request's search for places, over all of its attempts: [Search.Begin],
// then [Search.Try] as [admit] says, until it has [Search.Found] one or none. It is not
// safe for concurrent use.
type Search struct {
	// Places are the region's.
	Places *Places
	// Request is the request. Of pods that failed it the search keeps account in its Tried.
	Request *regions.Request
	// Rest is how long the rest of an answer, which has a fingerprint that pods must be the
	// Same as, is looked for where no pod takes requests for it.
	Rest time.Duration

	spills int           // other regions asked
	asked  time.Time     // when the newest was
	again  regions.PodID // lost on a kept connection: perhaps only the connection was
	known  bool          // the model is known here or there

	deadline time.Time // for all waiting; see Queued

	// Of the attempt that the search is for.
	begun   time.Time
	found   Place
	refusal pool.Refusal // why there will be none
	// tried is whether there was a try, and none whether the last one found no pod, rather
	// than busy ones.
	tried, none bool
}

// Begin begins the search for the next attempt.
func (s *Search) Begin(now time.Time) {
	s.begun, s.found, s.refusal, s.tried, s.none = now, Place{}, pool.Claimed, false, false
}

// Try is one try for a place. When it is done there is a place, or there will be none.
func (s *Search) Try(now time.Time, line admit.Line) admit.Verdict {
	req, spill := s.Request, s.Places.Spill
	refusal := s.claim(now)
	if refusal == pool.Claimed {
		return admit.Done
	}
	s.known = s.known || refusal != pool.UnknownModel
	s.tried, s.none = true, refusal != pool.Full
	if refusal == pool.NoPod {
		refusal = cmp.Or(s.check(), refusal)
	}
	switch {
	case refusal == pool.PinnedOut, refusal == pool.UnknownModel && pool.Pinned(*req):
		return s.refuse(refusal)
	case req.From != "":
		// The region that sent it has the line, and other regions to ask.
		return s.refuse(refusal)
	case s.spillable(now, refusal, line) && s.spill(now, refusal != pool.Full):
		return admit.Done
	case refusal == pool.UnknownModel && (spill == nil || !spill.Knows(req.Model)):
		return s.refuse(refusal)
	case refusal == pool.NoPort && !s.CanSpill(now):
		return s.refuse(refusal)
	case req.Same != (regions.Fingerprint{}) && refusal != pool.Full && now.Sub(s.begun) >= s.Rest:
		return s.refuse(refusal)
	case refusal == pool.Full && len(req.Tried) == 0 && req.Pods == nil && req.Frontend == regions.HTTP && s.allServe():
		return admit.Wait
	default:
		return admit.Pass
	}
}

// Futile reports whether no pod of this region could serve the request however long it
// waited. Such a request is tried without queueing behind others.
func (s *Search) Futile() bool { return s.check() != pool.Claimed }

func (s *Search) check() pool.Refusal {
	if p, ok := s.Places.Pool.(portChecker); ok {
		return p.Check(*s.Request)
	}
	return pool.Claimed
}

// allServe reports whether every pod has the request's port. If not, a request further
// back in the queue may find a pod where this one found none.
func (s *Search) allServe() bool {
	p, ok := s.Places.Pool.(portChecker)
	return !ok || p.AllServe(s.Request.Model, s.Request.Frontend)
}

// CanSpill reports whether another region may yet take the request.
func (s *Search) CanSpill(now time.Time) bool {
	t, ok := s.Places.Spill.(targetChecker)
	return ok && s.Request.From == "" && !pool.Pinned(*s.Request) && t.HasTarget(now, *s.Request)
}

// Exclude rules out a region that can never serve the request. Another region may be
// tried at once in its place.
func (s *Search) Exclude(region regions.ID) {
	if !slices.Contains(s.Request.Not, region) {
		s.Request.Not = append(slices.Clip(s.Request.Not), region)
		s.spills--
	}
}

// claim asks the pool.
func (s *Search) claim(now time.Time) pool.Refusal {
	req := s.Request
	lease, refusal := s.Places.Pool.Claim(now, *req)
	if refusal == pool.AllTried && s.again != "" {
		// No other pod, and this one was lost on a connection that it may have
		// closed for age just then. A fresh one tells.
		req.Tried = slices.DeleteFunc(slices.Clone(req.Tried), func(id regions.PodID) bool { return id == s.again })
		s.again = ""
		lease, refusal = s.Places.Pool.Claim(now, *req)
	}
	if refusal == pool.AllTried && now.Sub(s.begun) >= forgiveAfter {
		req.Tried = nil
	}
	if refusal == pool.Claimed {
		s.known, s.found = true, Place{Pod: lease}
	}
	return refusal
}

// spillable reports that the request may go to another region: one hop at most, if no
// pod here takes it, or if the line is too long.
func (s *Search) spillable(now time.Time, refusal pool.Refusal, line admit.Line) bool {
	switch {
	case s.Places.Spill == nil, pool.Pinned(*s.Request):
		return false
	case refusal == pool.Full:
		return line.Overflow && s.spills < spillTries
	default:
		return s.spills < spillTries || now.Sub(s.asked) >= askAgain && !s.Expired(now)
	}
}

// spill finds a place in another region: for being busy not in one whose own requests are
// here.
func (s *Search) spill(now time.Time, must bool) bool {
	req := *s.Request
	if !must {
		req.Not = slices.Concat(req.Not, s.Places.Guests.From(now, req.Model))
	}
	lease, ok := s.Places.Spill.Spill(now, req, must)
	if !ok {
		return false
	}
	s.known, s.found = true, Place{Region: lease}
	s.spills, s.asked = s.spills+1, now
	return true
}

// refuse ends the search. A model that another region has is not unknown.
func (s *Search) refuse(why pool.Refusal) admit.Verdict {
	if spill := s.Places.Spill; why == pool.UnknownModel && spill != nil && spill.Knows(s.Request.Model) {
		why = pool.NoPod
	}
	s.refusal = why
	return admit.Done
}

// Found is the place that was found, or why there will be none: [pool.NoPod], unless a try
// has said so.
func (s *Search) Found() (Place, pool.Refusal) {
	if s.found.None() && s.refusal == pool.Claimed {
		return s.found, pool.NoPod
	}
	return s.found, s.refusal
}

// Podless reports that there was no pod at all at the last try, rather than busy ones, or
// if it came to none that there is no pod now.
func (s *Search) Podless() bool {
	if !s.tried { // the line was too long to begin with
		return !s.Places.Pool.Takes(s.Request.Model)
	}
	return s.none
}

// Known reports that the model is one that somebody has, here or there, as far as tries
// have shown.
func (s *Search) Known() bool { return s.known }

// Avoid takes a pod out of the next choice. If the connection to it had been kept from
// another request, perhaps only that was lost: the pod is asked again where it is the last.
func (s *Search) Avoid(failed regions.PodID, kept bool) {
	s.Request.Tried = append(slices.Clip(s.Request.Tried), failed)
	if kept {
		s.again = failed
	}
}

// Another finds a pod at once that has not failed the request yet, for its next attempt.
// If there is none, the one that failed is not taken out of the next choice.
func (s *Search) Another(now time.Time, failed regions.PodID) (Place, bool) {
	tried := s.Request.Tried
	s.Avoid(failed, false)
	s.Begin(now)
	if s.claim(now) != pool.Claimed {
		s.Request.Tried = tried
		return Place{}, false
	}
	return s.found, true
}

// Renew forgets what was of the attempts so far, for what is as good as another request.
func (s *Search) Renew() {
	s.spills, s.again, s.deadline = 0, "", time.Time{}
	s.Request.Tried, s.Request.Same = nil, regions.Fingerprint{}
}
