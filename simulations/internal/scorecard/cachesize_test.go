package scorecard

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
)

const reportsNoSize = -1

// sizeHistory holds a gateway's figures for the caches as multiples of their true size, from ten minutes after the load began.
type sizeHistory struct {
	least, most float64
	mostProven  float64 // at any time
	changes     int     // by over a tenth
}

func (c Crowd) watchSize(overflow conversations.Overflow) sizeHistory {
	r := c.begin(overflow)
	truth := float64(len(r.pods) * r.kv(r.Slots[0]))
	if c.Offloads {
		truth *= 3
	}
	h := sizeHistory{least: math.Inf(1)}
	var last float64
	r.repeat(5*time.Second, func() {
		status := r.site.Pool(0).Models(r.clock.Time(), nil)[0]
		size := float64(status.CacheTokens) / truth
		h.mostProven = max(h.mostProven, float64(peaks.ProvenCache(&status))/truth)
		if r.clock.Now() >= crowdWarmUp {
			h.least = min(h.least, size)
			h.most = max(h.most, size)
			if math.Abs(size-last) > last/10 {
				h.changes++
			}
		}
		last = size
	})
	r.pass(2 * crowdWarmUp)
	return h
}

func TestScorecardOfCacheSizes(t *testing.T) {
	slowtest.SkipSlow(t, "it simulates long loads")
	crowds := map[string]Crowd{"overfull": {Fill: 1.3}}
	claims := []float64{1. / 3, 8}
	if *allCrowds {
		claims = []float64{reportsNoSize, 1. / 3, 0.6, 1, 1.5, 4, 8}
		crowds["just full"] = Crowd{Fill: 1}
		crowds["twice the caches"] = Crowd{Fill: 2}
		crowds["two gateways and chats"] = Crowd{Fill: 1.2, Gateways: 2, Chats: 0.5}
		crowds["shared tools"] = Crowd{Fill: 1.8, Tools: 30_000}
		crowds["small caches"] = Crowd{Fill: 1.2, CacheTokens: 600_000, Pods: 4}
		crowds["documents beside agents"] = Crowd{Fill: 1.1, Documents: 0.1}
		crowds["CPU offload"] = Crowd{Fill: 3.3, Offloads: true, CacheTokens: 800_000}
	}
	for name, crowd := range crowds {
		for _, claim := range claims {
			isUnderstated := claim > 0 && claim < 1
			if crowd.Offloads && (isUnderstated || claim > 1) {
				continue // its GPU's true size is already a third of what it keeps
			}
			if crowd.Fill == 2 && isUnderstated {
				continue // with hardly any hit, nothing shows that a cache is larger than it says
			}
			t.Run(fmt.Sprintf("%s, claims %.2f", name, claim), func(t *testing.T) {
				t.Parallel()
				crowd := crowd
				crowd.Seed = *crowdSeed
				crowd.Claims = claim
				h := crowd.watchSize(conversations.Spill)
				t.Logf("size %.2f to %.2f with %d changes; proven up to %.2f", h.least, h.most, h.changes, h.mostProven)
				if h.least < 0.75 || h.most > 1.25 || h.changes > 2 || h.mostProven > 1.05 {
					t.Error("want a steady size within a quarter of the true one, and no proof of more")
				}
			})
		}
	}
}

func TestScorecardKeepsATrueSizeThatIsNeverFilled(t *testing.T) {
	slowtest.SkipSlow(t, "it simulates long loads")
	crowds := []Crowd{{Fill: 0.4, Chats: 1, Documents: 0.2, Gateways: 2}}
	if *allCrowds {
		crowds = append(crowds, Crowd{Fill: 0.1}, Crowd{Fill: 0.7, Turns: 3}, Crowd{Fill: 0.6, People: 60, Tools: 40_000}, Crowd{Fill: 0.8, Timeout: 10 * time.Second})
	}
	for _, crowd := range crowds {
		crowd.Seed = *crowdSeed
		if h := crowd.watchSize(conversations.Spill); h.least != 1 || h.most != 1 || h.mostProven > 1.05 {
			t.Errorf("%+v: %+v", crowd, h)
		}
	}
}

// Conversations that wait for room return far too late for any cache, and their misses say nothing about the size.
func TestScorecardKeepsATrueSizeWhileConversationsWait(t *testing.T) {
	slowtest.SkipSlow(t, "it simulates long loads")
	if h := (Crowd{Seed: *crowdSeed, Fill: 1.5, LongestPause: 10 * time.Second}).watchSize(conversations.Wait); h.least != 1 || h.most != 1 {
		t.Errorf("%+v", h)
	}
}
