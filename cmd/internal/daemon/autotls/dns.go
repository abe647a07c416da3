package autotls

import (
	"context"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// cacheWait lets a resolver's copy of a challenge name expire, which may hold only another
// region's values. Directors serve these records with a TTL of one second.
const cacheWait = 2 * time.Second

// dnsSolver collects the challenges of an order and presents them together.
type dnsSolver struct {
	names     Names
	via       Presenter
	records   []gossip.DNSChallenge
	presented int // number of records that the directors have
}

// Present implements acmez.Solver.
func (s *dnsSolver) Present(_ context.Context, c acme.Challenge) error {
	s.records = append(s.records, gossip.DNSChallenge{Name: s.names.recordName(c.Identifier.Value), Value: c.DNS01KeyAuthorization()})
	return nil
}

// Wait implements acmez.Waiter. It is called for each challenge, after Present has been called for all.
func (s *dnsSolver) Wait(ctx context.Context, _ acme.Challenge) error {
	if s.presented == len(s.records) {
		return nil
	}
	if err := s.via.PresentChallenges(ctx, s.records); err != nil {
		return err
	}
	s.presented = len(s.records)
	wakeup.Sleep(ctx, cacheWait)
	return ctx.Err()
}

// CleanUp implements acmez.Solver. The records are removed together, by withdraw.
func (*dnsSolver) CleanUp(context.Context, acme.Challenge) error { return nil }

func (s *dnsSolver) withdraw(ctx context.Context) {
	if len(s.records) > 0 {
		_ = s.via.PresentChallenges(ctx, nil) // records that stay behind expire
	}
}
