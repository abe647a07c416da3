package agent

import (
	"context"
	"errors"

	"github.com/rhumb-lb/rhumb/gossip"
)

// PresentChallenges has the directors serve the ACME challenges for this gateway's certificate; see
// [gossip.Node.PresentChallenges].
func (a *Agent) PresentChallenges(ctx context.Context, all []gossip.DNSChallenge) error {
	if a.gossip == nil {
		return errors.New("a standalone agent has no directors to serve ACME challenges")
	}
	return a.gossip.PresentChallenges(ctx, all)
}
