// Package placetest has stand-ins for other regions, which simulations and tests embed. An agent does not, so that it must
// implement every method itself.
package placetest

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// SameCopies is the [place.Directory] of a fleet whose copies of a model are alike, and store no responses.
type SameCopies struct{}

// IsElsewhere implements [place.Directory].
func (SameCopies) IsElsewhere(*core.Query) bool { return false }

// NoLarger implements [place.Directory].
func (SameCopies) NoLarger(time.Time, *core.Query, core.RegionID) []core.RegionID { return nil }

// HasOtherHolder implements [place.Directory].
func (SameCopies) HasOtherHolder(time.Time, core.Query, core.RegionID) bool { return false }

// NoTargets is a [place.Spiller] that finds no region, but takes every model to exist.
type NoTargets struct{ SameCopies }

// Spill implements [place.Spiller].
func (NoTargets) Spill(time.Time, core.Query, bool) (place.SpillLease, bool) { return nil, false }

// Forward implements [place.Spiller].
func (NoTargets) Forward(time.Time, core.Query) (*place.QueueLease, bool) { return nil, false }

// Join implements [place.Spiller].
func (NoTargets) Join(time.Time, core.Query, core.RegionID) (*place.QueueLease, bool) {
	return nil, false
}

// Knows implements [place.Spiller].
func (NoTargets) Knows(core.ModelName) bool { return true }

// HasTarget implements [place.Spiller].
func (NoTargets) HasTarget(time.Time, core.Query) bool { return false }

// HasWorkingTarget implements [place.Spiller].
func (NoTargets) HasWorkingTarget(time.Time, core.Query) bool { return false }

// HasRoom implements [place.Spiller].
func (NoTargets) HasRoom(time.Time, core.Query) bool { return false }

// Expects implements [place.Spiller].
func (NoTargets) Expects(time.Time, core.Query) bool { return false }

// HealthOf implements [place.Spiller].
func (NoTargets) HealthOf(core.RegionID, core.ModelName) evict.Health { return evict.Working }

// WithoutSparePod implements [place.Spiller].
func (NoTargets) WithoutSparePod(*core.Query) []core.RegionID { return nil }

// Targets implements [place.Spiller].
func (NoTargets) Targets(_ time.Time, _ *core.Query, into []soonest.Region) ([]soonest.Region, bool) {
	return into, false
}

// Rooms implements [place.Spiller].
func (NoTargets) Rooms(time.Time, *core.Query) []conversations.Target { return nil }

// SentBefore implements [place.Spiller].
func (NoTargets) SentBefore(time.Time, *core.Query, []soonest.Region) prefix.Match {
	return prefix.Match{}
}

// CountRequest implements [place.Spiller].
func (NoTargets) CountRequest(time.Time, *core.Query, soonest.Sample) {}
