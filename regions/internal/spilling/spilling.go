// Package spilling lists the optional methods of a proxy's spiller. Their users and the agent all assert against the
// list, so a changed signature fails to compile instead of turning a feature off.
package spilling

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/evict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
)

// Optional has every method that packages proxy and place look for.
type Optional interface {
	Beyond(now time.Time, req regions.Request, wait time.Duration) (far []regions.ID, anyNearer bool)
	HasTarget(now time.Time, req regions.Request) bool
	HasWorkingTarget(now time.Time, req regions.Request) bool
	HealthOf(region regions.ID, model regions.ModelName) evict.Health
	IsElsewhere(req *regions.Request) bool
	NoLarger(now time.Time, req *regions.Request, at regions.ID) []regions.ID
	HasOtherHolder(now time.Time, req regions.Request, than regions.ID) bool
	Sooner(now time.Time, req regions.Request, backlog time.Duration) (regions.ID, bool)
	Warmer(now time.Time, req regions.Request, local *kvcache.Local) (regions.ID, bool)
}
