package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// Simulations and tests embed these types. An agent does not, so that it must implement every method itself.

// SameCopies is the [Directory] of a fleet whose copies of a model are alike, and store no responses.
type SameCopies struct{}

// IsElsewhere implements [Directory].
func (SameCopies) IsElsewhere(*core.Query) bool { return false }

// NoLarger implements [Directory].
func (SameCopies) NoLarger(time.Time, *core.Query, core.RegionID) []core.RegionID { return nil }

// HasOtherHolder implements [Directory].
func (SameCopies) HasOtherHolder(time.Time, core.Query, core.RegionID) bool { return false }

// NoTargets is a [Spiller] that finds no region, but takes every model to exist.
type NoTargets struct{ SameCopies }

// Spill implements [Spiller].
func (NoTargets) Spill(time.Time, core.Query, bool) (SpillLease, bool) { return nil, false }

// Forward implements [Spiller].
func (NoTargets) Forward(time.Time, core.Query) (*QueueLease, bool) { return nil, false }

// Join implements [Spiller].
func (NoTargets) Join(time.Time, core.Query, core.RegionID) (*QueueLease, bool) { return nil, false }

// Knows implements [Spiller].
func (NoTargets) Knows(core.ModelName) bool { return true }

// HasTarget implements [Spiller].
func (NoTargets) HasTarget(time.Time, core.Query) bool { return false }

// HasWorkingTarget implements [Spiller].
func (NoTargets) HasWorkingTarget(time.Time, core.Query) bool { return false }

// HasRoom implements [Spiller].
func (NoTargets) HasRoom(time.Time, core.Query) bool { return false }

// Expects implements [Spiller].
func (NoTargets) Expects(time.Time, core.Query) bool { return false }

// HealthOf implements [Spiller].
func (NoTargets) HealthOf(core.RegionID, core.ModelName) evict.Health { return evict.Working }

// WithoutSparePod implements [Spiller].
func (NoTargets) WithoutSparePod(*core.Query) []core.RegionID { return nil }

// Targets implements [Spiller].
func (NoTargets) Targets(_ time.Time, _ *core.Query, into []soonest.Region) ([]soonest.Region, bool) {
	return into, false
}

// Rooms implements [Spiller].
func (NoTargets) Rooms(time.Time, *core.Query) []conversations.Target { return nil }

// MarkKeepers implements [Spiller].
func (NoTargets) MarkKeepers(core.ModelName, soonest.Text, soonest.Region, []soonest.Region, bool) bool {
	return false
}

// SentBefore implements [Spiller].
func (NoTargets) SentBefore(time.Time, *core.Query, []soonest.Region) prefix.Match {
	return prefix.Match{}
}

// CountRequest implements [Spiller].
func (NoTargets) CountRequest(time.Time, *core.Query, soonest.Sample) {}
