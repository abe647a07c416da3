package admit

import (
	"errors"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A queued request reserves nothing of its key's and team's limits. It takes its reservation just before each try, and keeps
// it only if it leaves the queue. If a limit has no room, the request waits for [core.ForLimit] instead. Its Try there
// succeeds once it has the reservation, with which it is offered for a slot again.

// ErrLimited ends the wait of a request whose [core.Quota] could not be reserved.
var ErrLimited = errors.New("a limit of the API key has no room for the request")

// tryWithin calls try with a reservation of quota, which may be nil.
func tryWithin(now time.Time, quota core.Quota, try Try, queueState QueueState) TryResult {
	if quota == nil {
		return try(now, queueState)
	}
	if quota.Reserve(now) != core.Reserved {
		return limited
	}
	verdict := try(now, queueState)
	if verdict != Done {
		quota.Release(now)
	}
	return verdict
}

// result returns the error for a verdict that ends a wait.
func (v TryResult) result() error {
	if v == limited {
		return ErrLimited
	}
	return nil
}

// FreeLimit signals that a request of a key has ended its reservation, and admits the requests of that key and its team that
// can now have one. The models take turns.
func (ls *Queues) FreeLimit(now time.Time, team, key string) {
	party := label{name: key}
	if team != "" && !ls.opts.ShareByKey {
		party = label{name: team, isTeam: true}
	}
	for priority := core.ClassHigh; priority >= core.ClassLow; priority-- {
		for i, left := 0, len(ls.limited); left > 0; left-- {
			l := ls.limited[i]
			if l.serveLimited(now, priority, party, team != "" && ls.opts.ShareByKey) {
				ls.limited = append(slices.Delete(ls.limited, i, i+1), l)
			} else {
				i++
			}
		}
	}
}

// FreeLimit signals that a request has ended its reservation; see [Queues.FreeLimit].
func (a *Admission) FreeLimit(team, key string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queues.FreeLimit(a.opts.Now(), team, key)
}

// pollLimited tries the requests of all accounts in l, since reservations also end at other gateways, and limits change.
func (ls *Queues) pollLimited(now time.Time, l *queue) {
	for _, c := range l.classes.all {
		l.serveLimited(now, c.priority, label{}, true)
	}
	if l.length == 0 {
		ls.limited = slices.DeleteFunc(ls.limited, func(other *queue) bool { return other == l })
	}
}

// serveLimited admits the requests of one priority whose limits have room, and reports whether there were any. Unless all is
// set, it tries only those of party.
func (l *queue) serveLimited(now time.Time, priority core.Class, party label, all bool) (served bool) {
	i := slices.IndexFunc(l.classes.all, func(c *class) bool { return c.priority == priority })
	if i < 0 {
		return false
	}
	s := &l.classes.all[i].share
	if !all {
		s = s.members[party]
	}
	l.scans++
	for s != nil && s.queued > 0 {
		t := s.nextWithinLimits(now, l.scans)
		if t == nil {
			break
		}
		l.admit(now, t)
		served = true
	}
	return served
}

// nextWithinLimits tries the first request of each user under s, in rotation, and returns the first that succeeds, or nil.
// No user is tried again in the same scan after a failure.
func (s *share) nextWithinLimits(now time.Time, scan uint64) *Ticket {
	if len(s.rotation) == 0 {
		if t := s.lane.tickets[0]; t.try(now, QueueState{}) == Done {
			return t
		}
		return nil
	}
	if s.scan != scan {
		s.scan, s.blocked = scan, 0
	}
	for ; s.blocked < len(s.rotation); s.blocked++ {
		if t := s.rotation[s.blocked].nextWithinLimits(now, scan); t != nil {
			return t
		}
	}
	return nil
}
