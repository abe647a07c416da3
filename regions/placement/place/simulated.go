package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// Simulations and tests embed these types. An agent does not, so that it must implement every method itself.

// SameCopies is the [Directory] of a fleet whose copies of a model are alike, and store no responses.
type SameCopies struct{}

// IsElsewhere implements [Directory].
func (SameCopies) IsElsewhere(*regions.Request) bool { return false }

// NoLarger implements [Directory].
func (SameCopies) NoLarger(time.Time, *regions.Request, regions.ID) []regions.ID { return nil }

// HasOtherHolder implements [Directory].
func (SameCopies) HasOtherHolder(time.Time, regions.Request, regions.ID) bool { return false }

// NoTargets is a [Spiller] that finds no region, but takes every model to exist.
type NoTargets struct{ SameCopies }

// Spill implements [Spiller].
func (NoTargets) Spill(time.Time, regions.Request, bool) (SpillLease, bool) { return nil, false }

// Forward implements [Spiller].
func (NoTargets) Forward(time.Time, regions.Request) (*QueueLease, bool) { return nil, false }

// Join implements [Spiller].
func (NoTargets) Join(time.Time, regions.Request, regions.ID) (*QueueLease, bool) { return nil, false }

// Knows implements [Spiller].
func (NoTargets) Knows(regions.ModelName) bool { return true }

// HasTarget implements [Spiller].
func (NoTargets) HasTarget(time.Time, regions.Request) bool { return false }

// HasWorkingTarget implements [Spiller].
func (NoTargets) HasWorkingTarget(time.Time, regions.Request) bool { return false }

// HasRoom implements [Spiller].
func (NoTargets) HasRoom(time.Time, regions.Request) bool { return false }

// Expects implements [Spiller].
func (NoTargets) Expects(time.Time, regions.Request) bool { return false }

// HealthOf implements [Spiller].
func (NoTargets) HealthOf(regions.ID, regions.ModelName) evict.Health { return evict.Working }

// WithoutSparePod implements [Spiller].
func (NoTargets) WithoutSparePod(*regions.Request) []regions.ID { return nil }

// Targets implements [Spiller].
func (NoTargets) Targets(_ time.Time, _ *regions.Request, into []soonest.Region) ([]soonest.Region, bool) {
	return into, false
}

// Rooms implements [Spiller].
func (NoTargets) Rooms(time.Time, *regions.Request) []conversations.Target { return nil }

// MarkKeepers implements [Spiller].
func (NoTargets) MarkKeepers(regions.ModelName, soonest.Text, soonest.Region, []soonest.Region, bool) bool {
	return false
}

// SentBefore implements [Spiller].
func (NoTargets) SentBefore(time.Time, *regions.Request, []soonest.Region) prefix.Match {
	return prefix.Match{}
}

// CountRequest implements [Spiller].
func (NoTargets) CountRequest(time.Time, *regions.Request, soonest.Sample) {}
