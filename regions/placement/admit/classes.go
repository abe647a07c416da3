package admit

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// class is the root of the tree of shares for one priority.
type class struct {
	share
	priority core.Class
}

// classes holds the shares of one model, as one tree for each priority.
type classes struct {
	all   []*class // highest priority first
	byKey bool     // teams are ignored, so each key competes on its own; see [Options.ShareByKey]
}

// userOf returns the share of req's user. It creates that share, and those of the user's key, team and class, if necessary.
func (cs *classes) userOf(req *core.Request) *share {
	i, found := slices.BinarySearchFunc(cs.all, req.Class, func(c *class, p core.Class) int { return cmp.Compare(p, c.priority) })
	if !found {
		cs.all = slices.Insert(cs.all, i, &class{priority: req.Class})
	}
	parent := &cs.all[i].share
	if req.Team != "" && !cs.byKey {
		parent = parent.member(label{name: req.Team, isTeam: true})
		if parent.holder == 0 {
			parent.holder = holderOf(req.Class, "team "+req.Team) // cannot equal a key's ID, which has no spaces
		}
	}
	key := parent.member(label{name: req.Key})
	switch {
	case key.holder != 0:
	case key.isParty():
		key.holder = holderOf(req.Class, req.Key)
	default:
		key.holder = parent.holder.keyInTeam(req.Key)
	}
	return key.member(label{name: req.User})
}

// holders yields the share of each team and each key in each class, in no particular order.
func (cs *classes) holders(yield func(label, *share) bool) {
	for _, c := range cs.all {
		for name, party := range c.members {
			if !yield(name, party) {
				return
			}
			if !name.isTeam {
				continue
			}
			for name, key := range party.members {
				if !yield(name, key) {
					return
				}
			}
		}
	}
}

func (cs *classes) isIdle() bool {
	return !slices.ContainsFunc(cs.all, func(c *class) bool { return !c.isIdle() })
}

// position estimates how many queued requests will be served before a new request that has the given priority, belongs to
// user, and has the rank r in that user's lane.
func (cs *classes) position(priority core.Class, user *share, r rank) int {
	ahead := user.lane.position(r)
	for s := user; s.parent != nil; s = s.parent {
		ahead = s.aheadInParent(ahead)
	}
	for _, c := range cs.all {
		if c.priority > priority {
			ahead += c.queued
		}
	}
	return ahead
}

// partOfLimit returns how much of one of the queue's limits a share uses: its number of queued requests, or their memory.
type partOfLimit func(*share) int64

// victim returns the ticket to evict from a full queue to make room for t, or nil if t must be rejected. leaf is the share in
// whose lane t would wait. part measures the limit that was reached, and size is how much of that limit t needs. The victim
// comes from the first of these that exists:
//
//  1. The lowest class below t's class that has queued requests.
//  2. A team that has more queued than t's team would have with t.
//  3. Likewise for each further share down to leaf: a key of t's team, a user of t's key, and so on.
//  4. The tickets of t's own lane that would be served after t.
func (cs *classes) victim(t *Ticket, leaf *share, size int64, part partOfLimit) *Ticket {
	for _, c := range slices.Backward(cs.all) {
		if c.priority < t.class && c.queued > 0 {
			return c.lastOfLargest(part)
		}
	}
	if larger := leaf.largerRival(size, part); larger != nil {
		return larger.lastOfLargest(part)
	}
	if leaf.lane.position(t.rank) < leaf.queued {
		return leaf.lastOfLargest(part)
	}
	return nil
}

// largerRival returns a sibling of s or of one of its ancestors that uses more of a limit than that share would with size
// added, or nil. Siblings nearer to the root come first.
func (s *share) largerRival(size int64, part partOfLimit) *share {
	if s.parent == nil {
		return nil
	}
	if rival := s.parent.largerRival(size, part); rival != nil {
		return rival
	}
	if largest := s.parent.largest(part); largest != nil && part(largest) > part(s)+size {
		return largest
	}
	return nil
}

// largest returns the waiting member of s that uses the most of the limit that part measures, or nil if no member waits.
func (s *share) largest(part partOfLimit) (largest *share) {
	for _, m := range s.rotation {
		if largest == nil || part(m) >= part(largest) {
			largest = m
		}
	}
	return largest
}

// lastOfLargest descends from s, which must have queued requests, to a user, choosing at each level the member that uses the
// most of the limit that part measures. It returns the ticket to evict: the one of that user that would be served last.
func (s *share) lastOfLargest(part partOfLimit) *Ticket {
	for len(s.rotation) > 0 {
		s = s.largest(part)
	}
	return s.lane.tickets[len(s.lane.tickets)-1]
}
