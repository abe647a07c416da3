package gateway

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// Untracked requests whose end the pod does not mark are taken to have finished once it has been silent after a
// response: for quietUnmarked or, if it has marked the end of others, for quietMarked.
// Each end that the pod does mark releases the smallest reservation.
const quietUnmarked, quietMarked = time.Second, 20 * time.Second

// streamGrants holds the grants of the unfinished requests on a gRPC stream. It is safe for concurrent use.
type streamGrants struct {
	now func() time.Time

	mu     sync.Mutex
	open   []streamGrant // in the order of their messages
	closed bool          // further grants end at once
	marked bool          // the pod has marked the end of an untracked request
	quiet  *time.Timer   // ends the untracked requests up to the latest response; may be nil
	// Those requests have the numbers from untracked to answered.
	untracked, answered int
}

type streamGrant struct {
	number int             // of the message
	grant  *accounts.Grant // nil for a cancellation, whose end must not be taken for another request's
	size   quota.Size
}

func (g streamGrant) maximum() int64 {
	return g.size.Input + g.size.Choices*cmp.Or(g.size.Output, maxUnmeasured)
}

// add holds the grant of the message with the given number.
func (s *streamGrants) add(number int, grant *accounts.Grant, size quota.Size) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if grant == nil && len(s.open) >= maxCancellations {
		return
	}
	s.open = append(s.open, streamGrant{number, grant, size})
	if s.closed {
		s.endLocked(0, func(g streamGrant) bool { return g.number == number })
	}
}

// maxCancellations bounds the entries that no limit bounds.
const maxCancellations = 1024

// close makes later grants end at once.
func (s *streamGrants) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.quiet != nil {
		s.quiet.Stop()
	}
}

// settle ends the grants of the requests that have finished. It returns the tokens that none of them has counted.
func (s *streamGrants) settle(p meter.Progress) (uncounted int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tokens := s.endLocked(p.Tokens.Total(), func(g streamGrant) bool { return g.number < p.Received && !slices.Contains(p.Running, g.number) })
	if !p.Untracked || len(s.open) == 0 {
		return tokens
	}
	s.untracked = p.Received
	s.answered = s.open[len(s.open)-1].number
	s.marked = s.marked || p.Ended > 0
	// It is not known which requests have ended. If the smallest are taken, the rest cover those that still run.
	for range p.Ended {
		if candidates := slices.DeleteFunc(slices.Clone(s.open), func(g streamGrant) bool { return !s.isUntracked(g) }); len(candidates) > 0 {
			least := slices.MinFunc(candidates, func(a, b streamGrant) int { return cmp.Compare(a.maximum(), b.maximum()) })
			s.endLocked(0, func(g streamGrant) bool { return g.number == least.number })
		}
	}
	s.awaitQuietLocked()
	return tokens
}

func (s *streamGrants) isUntracked(g streamGrant) bool {
	return s.untracked <= g.number && g.number <= s.answered
}

func (s *streamGrants) awaitQuietLocked() {
	wait := quietUnmarked
	if s.marked {
		wait = quietMarked
	}
	if s.quiet != nil {
		s.quiet.Reset(wait)
		return
	}
	s.quiet = time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endLocked(0, s.isUntracked)
	})
}

// endLocked ends the selected grants. The first counts the tokens; if there is none, they are returned.
func (s *streamGrants) endLocked(tokens int64, selected func(streamGrant) bool) (uncounted int64) {
	s.open = slices.DeleteFunc(s.open, func(g streamGrant) bool {
		if !selected(g) {
			return false
		}
		if g.grant != nil {
			g.grant.Use(s.now(), tokens)
			g.grant.End(s.now())
			tokens = 0
		}
		return true
	})
	return tokens
}
