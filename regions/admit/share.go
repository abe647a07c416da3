package admit

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// maxIdleMembers is how many members without requests a share keeps, beyond one for each active member.
const maxIdleMembers = 64

// label names a member of a share. A team and a key may have the same name.
type label struct {
	name   string
	isTeam bool
}

// share is one party's use of a model. Shares form a tree: the members of a priority class are teams and the API keys without
// a team, those of a team are its keys, and those of a key are its users. A key that names no users has one, without a name.
//
// The next free place goes to the member that holds the fewest. Places cannot be divided, so members that hold equally
// many are ordered by their debt, and then take turns.
type share struct {
	parent   *share // nil for a class
	members  map[label]*share
	rotation []*share // the members that have queued requests
	active   int      // the number of members that have any requests
	holder   holder   // set only for a team or a key
	lane     lane     // empty except for a user

	open   int   // requests that wait or run; see [Lines.Count]
	queued int   // requests that wait
	memory int64 // of the queued requests

	running     ratio // the time for which its requests ran
	work        int   // see currentWork
	away        int   // the places that a team or key holds at other gateways
	membersWork int

	// debt is for how long the share has held a place beyond an even part of its parent's places, since its latest
	// turn. It falls while the share holds less than that part, and is negative only while requests wait.
	debt time.Duration
	// even is the running total of the time that each active member would have held places for, if all held equally many.
	// Only its differences are used, so it may overflow.
	even       time.Duration
	parentEven time.Duration // parent.even as of settled
	settled    time.Time
}

// isParty reports whether s is a member of a class: a team, or a key without one.
func (s *share) isParty() bool { return s.parent.parent == nil }

// party returns the member of a class that s is or belongs to.
func (s *share) party() *share {
	for !s.isParty() {
		s = s.parent
	}
	return s
}

func (s *share) held() int { return max(0, s.open-s.queued) }

func (s *share) isIdle() bool { return s.open == 0 && s.queued == 0 }

// creditForPlace is the credit with which a share may hold one place more than the others, to catch up with them.
const creditForPlace = 2 * time.Second

// standing returns the places that count against the share.
func (s *share) standing() int {
	if s.debt < -creditForPlace {
		return s.places() - 1
	}
	return s.places()
}

// precedes reports whether s gets a place before other, whichever has the earlier turn.
func (s *share) precedes(other *share) bool {
	return cmp.Or(cmp.Compare(s.standing(), other.standing()), cmp.Compare(s.debt, other.debt)) < 0
}

// member returns the member with a name, which it creates if necessary. Creating a member may remove idle ones.
func (s *share) member(name label) *share {
	if m := s.members[name]; m != nil {
		return m
	}
	if s.members == nil {
		s.members = map[label]*share{}
	}
	if idle := len(s.members) - s.active; idle >= s.active+maxIdleMembers {
		maps.DeleteFunc(s.members, func(_ label, m *share) bool { return m.isIdle() })
	}
	m := &share{parent: s, parentEven: s.even}
	s.members[name] = m
	return m
}

// settle accounts for the time since the last call. The parent must have been settled first.
func (s *share) settle(now time.Time) {
	passed := max(0, now.Sub(s.settled))
	if passed > 0 {
		s.settled = now
	}
	work := passed / wholePlace * time.Duration(s.work)
	s.even += passed / wholePlace * time.Duration(s.membersWork/max(1, s.active))
	if s.parent != nil {
		excess := work - (s.parent.even - s.parentEven)
		s.debt = max(-s.creditLimit(), s.debt+min(excess, passed))
		s.parentEven = s.parent.even
	}
}

// creditLimit returns how far the debt may fall below zero. A share that asks for nothing more saves no credit.
func (s *share) creditLimit() time.Duration {
	if s.queued == 0 {
		return 0
	}
	return time.Minute
}

// change is a difference in the requests of a share.
type change struct {
	open, queued int
	memory       int64
}

// apply changes the counts of s and its ancestors.
func (s *share) apply(now time.Time, c change) {
	parent := s.parent
	if parent != nil {
		parent.apply(now, c)
	}
	s.settle(now)
	wasIdle := s.isIdle()
	wasWaiting := s.queued > 0
	s.open += c.open
	s.queued += c.queued
	s.memory += c.memory
	if parent == nil {
		return
	}
	parent.membersWork -= s.work
	s.work = s.currentWork()
	parent.membersWork += s.work
	if c.open > 0 && len(parent.rotation) == 0 {
		s.debt = 0 // its places have kept nobody waiting
	}
	switch {
	case wasIdle && !s.isIdle():
		parent.active++
	case !wasIdle && s.isIdle():
		parent.active--
	}
	switch {
	case !wasWaiting && s.queued > 0:
		parent.rotation = append(parent.rotation, s)
	case wasWaiting && s.queued == 0:
		parent.rotation = without(parent.rotation, s)
	}
}

// moveToBack moves s and its ancestors behind the other waiting members of their parents.
func (s *share) moveToBack() {
	for ; s.parent != nil; s = s.parent {
		s.debt = min(0, s.debt)
		s.parent.rotation = append(without(s.parent.rotation, s), s)
	}
}

func without(rotation []*share, s *share) []*share {
	i := slices.Index(rotation, s)
	return slices.Delete(rotation, i, i+1)
}

// aheadInParent estimates how many queued requests of the parent are served before a new request of s, given so many of
// its own before the new one.
func (s *share) aheadInParent(own int) int {
	willHold := max(0, s.places()-1) + own // the new request has been counted as open
	ahead := own
	tie := 1 // the members before s win a tie
	for _, m := range s.parent.rotation {
		if m == s {
			tie = 0
			continue
		}
		ahead += min(m.queued, max(0, willHold-m.places()+tie))
	}
	return ahead
}
