package inventory

import (
	"context"
	"encoding/json"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// A server's count of its ranks is read again after rankCountLasts, or after rankCountRetry if it is unknown.
const (
	rankCountLasts = time.Minute
	rankCountRetry = 10 * time.Second
)

// rankCount is the number of data-parallel ranks that a server states, or 0.
type rankCount struct {
	stated int
	due    time.Time
}

// reportRanks passes a server's ranks to OnRanks, and returns them.
func (inv *Inventory) reportRanks(ctx context.Context, at netip.AddrPort, s *state, page *engine.Page) []capacity.Load {
	metrics := &s.server.Engine.Metrics
	count := s.rankCount
	if metrics.RanksPath != "" && len(page.RankLoads) > 0 && time.Now().After(count.due) {
		count = inv.readRankCount(ctx, at, metrics.RanksPath, count)
		inv.updateAt(at, func(known *state) { known.rankCount = count })
	}
	ranks := metrics.Ranks(page, count.stated)
	if inv.OnRanks != nil && metrics.RankLabel != "" {
		inv.OnRanks(s.pod.ID, ranks)
	}
	return ranks
}

// readRankCount returns the count at a path. After an error, the last count still applies.
func (inv *Inventory) readRankCount(ctx context.Context, at netip.AddrPort, path string, last rankCount) rankCount {
	var info struct {
		Replicas  int `json:"dp_size"`
		Attention int `json:"attn_dp_size"`
	}
	body, err := inv.get(ctx, at, path)
	if err != nil || json.Unmarshal(body, &info) != nil {
		return rankCount{last.stated, time.Now().Add(rankCountRetry)}
	}
	return rankCount{info.Replicas * max(1, info.Attention), time.Now().Add(rankCountLasts)}
}
