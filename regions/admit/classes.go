package admit

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// class is the share of all requests with one priority.
type class struct {
	share
	priority regions.Class
}

// classes holds the shares of one model.
type classes struct {
	all   []*class // highest priority first
	byKey bool     // see [Options.ShareByKey]
}

// userOf returns the share to which a request belongs.
func (cs *classes) userOf(req *regions.Request) *share {
	i, found := slices.BinarySearchFunc(cs.all, req.Class, func(c *class, p regions.Class) int { return cmp.Compare(p, c.priority) })
	if !found {
		cs.all = slices.Insert(cs.all, i, &class{priority: req.Class})
	}
	parent := &cs.all[i].share
	if req.Team != "" && !cs.byKey {
		parent = parent.member(label{name: req.Team, isTeam: true})
		if parent.holder == 0 {
			parent.holder = holderOf(req.Class, "team "+req.Team) // no key's ID has a space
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

// position returns how many queued requests will be served before a user's new one of the given rank.
func (cs *classes) position(priority regions.Class, user *share, r rank) int {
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

// partOfLimit returns how much a share has of the queue's length or memory.
type partOfLimit func(*share) int64

// victim returns the ticket to evict from a full queue for t, or nil if t must be rejected. t needs size of the limit that
// was reached.
//
// The victim belongs to the lowest class, or else to a team that has more queued than t's team would, or else to such a key
// of t's team, or user of t's key. Otherwise t can displace only a ticket of its own user that would be served after it.
func (cs *classes) victim(t *Ticket, size int64, part partOfLimit) *Ticket {
	for _, c := range slices.Backward(cs.all) {
		if c.priority < t.class && c.queued > 0 {
			return c.lastOfLargest(part)
		}
	}
	key := t.user.parent
	for _, own := range [...]*share{key.party(), key, t.user} {
		if largest := own.parent.largest(part); largest != nil && part(largest) > part(own)+size {
			return largest.lastOfLargest(part)
		}
	}
	if t.user.lane.position(t.rank) < t.user.queued {
		return t.user.lastOfLargest(part)
	}
	return nil
}

// largest returns the waiting member that has the most of a limit, or nil if no member waits.
func (s *share) largest(part partOfLimit) (largest *share) {
	for _, m := range s.rotation {
		if largest == nil || part(m) >= part(largest) {
			largest = m
		}
	}
	return largest
}

// lastOfLargest descends from a waiting share through the largest members, and returns that user's last ticket.
func (s *share) lastOfLargest(part partOfLimit) *Ticket {
	for len(s.rotation) > 0 {
		s = s.largest(part)
	}
	return s.lane.tickets[len(s.lane.tickets)-1]
}
