package admit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxIdleMembers bounds the members without requests that a share remembers: at most this many more than it has members
// with requests.
const maxIdleMembers = 64

// label names a member of a share. isTeam is part of the label because a team and a key may have the same name.
type label struct {
	name   string
	isTeam bool
	awaits core.Resource // set only in [heldMemory]
}

// share is the account of one class, team, key or user for a model. Shares form a tree. The members of a priority class are
// teams and the API keys without a team, the members of a team are its keys, and the members of a key are its users. A key
// that names no users has a single user with an empty name.
//
// The next free place goes to the member that holds the fewest places. Places cannot be divided, so among members that hold
// equally many, the one with the lowest debt goes first. Members with equal debts are served in rotation.
type share struct {
	parent   *share // nil for a class
	members  map[label]*share
	rotation []*share // the members that have queued requests
	active   int      // the number of members that have any requests
	holder   holder   // set only for a team or a key
	lane     lane     // empty except for a user

	// blocked is how many leading members of rotation have reached a limit. It is valid during the scan with the number scan.
	blocked int
	scan    uint64

	open   int   // requests that wait or run; see [Queues.Count]
	queued int   // requests that wait
	memory int64 // bytes that the queued requests hold; counted only in [heldMemory]

	running     ratio // the time that recent requests really ran, out of the time that they held places
	work        int   // the share's places in the whole region, in units of 1/wholePlace; see currentWork
	away        int   // the places that a team or key holds at other gateways
	membersWork int

	// debt is the time for which the share has held a place beyond an even part of its parent's places, since it last got a
	// place from the queue. The debt falls while the share holds less than an even part. It can be negative only while the
	// share has requests waiting.
	debt time.Duration
	// even is a running total of the time for which each active member would have held places if all members held equally
	// many. The members' debts are measured against it. Only differences between its values are used, so it may overflow.
	even       time.Duration
	parentEven time.Duration // the value of parent.even when settle last ran
	settled    time.Time
}

// isParty reports whether s is a member of a class: a team, or a key without one.
func (s *share) isParty() bool { return s.parent.parent == nil }

// party returns the team, or key without a team, that s is or belongs to.
func (s *share) party() *share {
	for !s.isParty() {
		s = s.parent
	}
	return s
}

func (s *share) held() int { return max(0, s.open-s.queued) }

func (s *share) isIdle() bool { return s.open == 0 && s.queued == 0 }

// creditForPlace is the credit (negative debt) above which a share may hold one place more than the other members, so that
// it catches up with them.
const creditForPlace = 2 * time.Second

// standing returns the number of places by which the share is compared with other members: the places that it holds, less
// one if its credit exceeds creditForPlace.
func (s *share) standing() int {
	if s.debt < -creditForPlace {
		return s.places() - 1
	}
	return s.places()
}

// precedes reports whether s is due a place before other, because s counts as holding fewer places (see standing), or as
// many and has a lower debt. It reports false for a tie.
func (s *share) precedes(other *share) bool {
	return cmp.Or(cmp.Compare(s.standing(), other.standing()), cmp.Compare(s.debt, other.debt)) < 0
}

// member returns the member of s with the given name, and creates that member if necessary. Creating a member may remove
// idle members.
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

// settle brings the debt of s up to date with the time since the last call. It also advances s.even, against which the debts
// of the members of s are measured. The caller must have settled the parent of s first.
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

// creditLimit returns how far the share's debt may fall below zero. A share without queued requests gets no credit.
func (s *share) creditLimit() time.Duration {
	if s.queued == 0 {
		return 0
	}
	return time.Minute
}

// change is an amount to add to each of a share's counts of requests and memory.
type change struct {
	open, queued int
	memory       int64
}

// apply adds c to the counts of s and of all its ancestors, and updates their parents' lists of waiting members.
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
		s.debt = 0 // no member was waiting, so the share's places have delayed nobody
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

// moveToBack records that s has got a place. It puts s and each of its ancestors last among their parents' waiting members,
// so that they lose the next tie, and clears their debts but not their credit.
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

// aheadInParent estimates how many of the queued requests under the parent of s are served before a new request of s. own
// is the number of requests of s itself that are ahead of the new request.
func (s *share) aheadInParent(own int) int {
	willHold := max(0, s.places()-1) + own // the new request has been counted as open
	ahead := own
	tie := 1 // members that come before s in the rotation win a tie
	for _, m := range s.parent.rotation {
		if m == s {
			tie = 0
			continue
		}
		ahead += min(m.queued, max(0, willHold-m.places()+tie))
	}
	return ahead
}
