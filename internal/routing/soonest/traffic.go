package soonest

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// A request is stuck if the gateway cannot cheaply send it to another region. The agent stops reporting
	// [core.ModelStatus.CanForward] when over stuckAbove of a model's requests are stuck, and reports it again below stuckBelow.
	// Forwarding only the other requests would hide a full or slow region from directors, which would then leave the stuck
	// requests' clients in it.
	stuckAbove, stuckBelow = 0.2, 0.1

	// The agent also stops reporting CanForward when the service time falls below fastBelow, which is only ten long round trips.
	// It reports it again from slowFrom.
	fastBelow, slowFrom = 2 * time.Second, 2500 * time.Millisecond

	// A turn relies on the caches if an earlier turn has left at least historyBytes there. Reading that much again takes a
	// quarter of a second.
	historyBytes = 16_000

	// Moving a conversation to another region loses its cache, which costs far more than forwarding a request. For each turn that
	// relies on the caches, directors therefore leave turnWeight requests in the region, and its gateways forward any excess. The
	// resulting [core.ModelStatus.StickyShare] changes in steps of stickyStep, so that chance does not move clients back and
	// forth.
	turnWeight = 5
	stickyStep = 0.1

	// The counts of requests halve every countHalfLife. They are padded with priorRequests that can be forwarded, so that a few
	// stuck requests or turns do not change the status.
	countHalfLife = 30 * time.Second
	priorRequests = 8
)

// Sample describes a request from one of the region's own clients.
type Sample struct {
	Network                   core.NetworkTag
	CanForward, ReliesOnCache bool
}

// ReliesOnCache reports whether a request continues a conversation whose history would take long to read again.
func ReliesOnCache(home *Region, targets []Region) bool {
	hasHistory := func(r Region) bool { return r.Continues && r.Cached >= historyBytes }
	return hasHistory(*home) || slices.ContainsFunc(targets, hasHistory)
}

// Traffic summarizes a model's recent requests at one gateway, for the status that directors plan from. The zero value has seen
// no requests, and assumes that they can be forwarded.
type Traffic struct {
	all, stuck, turns float64
	networks          conversingNetworks
	faded             time.Time

	isStuck, isFast bool
	stickySteps     float64
}

// Count records a request.
func (t *Traffic) Count(sample Sample) {
	t.all++
	if !sample.CanForward {
		t.stuck++
	}
	if sample.ReliesOnCache {
		t.turns++
	}
	t.networks.count(sample)
}

// Describe sets the fields CanForward, StickyShare and Conversing of the model's status. Call it every few seconds or more often.
func (t *Traffic) Describe(now time.Time, status *core.ModelStatus) {
	if !t.faded.IsZero() {
		kept := math.Exp2(-max(0, now.Sub(t.faded).Seconds()) / countHalfLife.Seconds())
		t.all *= kept
		t.stuck *= kept
		t.turns *= kept
		t.networks.fade(kept)
	}
	t.faded = now
	stuckShare := t.stuck / (t.all + priorRequests)
	t.isStuck = stuckShare > stuckAbove || t.isStuck && stuckShare >= stuckBelow
	turnShare := t.turns / (t.all + priorRequests)
	if steps := min(turnWeight*turnShare, 1-stuckShare) / stickyStep; math.Abs(steps-t.stickySteps) > 0.75 {
		t.stickySteps = math.Round(steps)
	}
	if service := status.Residence.Duration(); service > 0 {
		t.isFast = service < fastBelow || t.isFast && service < slowFrom
	}
	status.CanForward = !t.isStuck && !t.isFast
	status.StickyShare = core.Permille(math.Round(t.stickySteps * stickyStep * float64(core.Whole)))
	status.Conversing = t.networks.tags()
}

// ExemptSessions clears CanForward for each model whose balancing algorithm keeps a session on its pod by a hash. The gateway
// does not recognize such a model's conversations, and would scatter a session's requests over the regions.
func ExemptSessions(models []core.ModelStatus, algorithmOf func(core.ModelName) string) {
	for i := range models {
		if slices.Contains([]string{"hash", "ip-hash", "uri-hash"}, algorithmOf(models[i].Name)) {
			models[i].CanForward = false
		}
	}
}
