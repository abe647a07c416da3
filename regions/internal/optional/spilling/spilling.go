// Package spilling finds the optional methods of a place.Spiller, and supplies defaults for a spiller that lacks them or is
// nil. The agent asserts against [Optional], so a changed signature fails to compile instead of turning a feature off.
package spilling

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/internal/optional"
	"github.com/rhumb-lb/rhumb/regions/placement/remotequeue"
)

// Spiller is a place.Spiller.
type Spiller interface {
	Knows(model regions.ModelName) bool
}

// Optional has every method that packages proxy and place look for.
type Optional interface {
	TargetChecker
	TargetJudge
	PeerJudge
	RoomFinder
	PodCounter
	Directory
	ResponseFinder
	remotequeue.Peers
}

// TargetChecker knows whether a request has any target region, even a full one.
type TargetChecker interface {
	HasTarget(now time.Time, req regions.Request) bool
}

// Targets returns s as a TargetChecker, or a default that finds no region.
func Targets(s Spiller) TargetChecker { return optional.Or[TargetChecker](s, noRegions{}) }

// TargetJudge knows the health of its targets.
type TargetJudge interface {
	HasWorkingTarget(now time.Time, req regions.Request) bool
}

// WorkingTargets returns s as a TargetJudge, or a default that finds no region.
func WorkingTargets(s Spiller) TargetJudge { return optional.Or[TargetJudge](s, noRegions{}) }

// RoomFinder knows how full the caches of its targets are.
type RoomFinder interface {
	Rooms(now time.Time, req *regions.Request) []conversations.Target
}

// Rooms returns s as a RoomFinder, or a default that finds no region.
func Rooms(s Spiller) RoomFinder { return optional.Or[RoomFinder](s, noRegions{}) }

// PodCounter knows which regions have no pod to spare.
type PodCounter interface {
	WithoutSparePod(req *regions.Request) []regions.ID
}

// Directory knows how the regions' copies of a model differ.
type Directory interface {
	IsElsewhere(req *regions.Request) bool
	NoLarger(now time.Time, req *regions.Request, at regions.ID) []regions.ID
}

// Copies returns s as a Directory, or a default that finds no region.
func Copies(s Spiller) Directory { return optional.Or[Directory](s, noRegions{}) }

// ResponseFinder knows which other regions may hold a stored response.
type ResponseFinder interface {
	HasOtherHolder(now time.Time, req regions.Request, than regions.ID) bool
}

// Responses returns s as a ResponseFinder, or a default that finds no region.
func Responses(s Spiller) ResponseFinder { return optional.Or[ResponseFinder](s, noRegions{}) }

// PeerJudge knows what other regions report about themselves.
type PeerJudge interface {
	HealthOf(region regions.ID, model regions.ModelName) evict.Health
}

// HealthOf returns what a peer reports about a model, if s is a PeerJudge.
func HealthOf(s Spiller, peer regions.ID, model regions.ModelName) (health evict.Health, isKnown bool) {
	judge, ok := s.(PeerJudge)
	if !ok {
		return health, false
	}
	return judge.HealthOf(peer, model), true
}

// Forwarder returns s as a Forwarder. Without one, requests only overflow, and never wait in another region.
func Forwarder(s Spiller) (remotequeue.Forwarder, bool) {
	forwarder, ok := s.(remotequeue.Forwarder)
	return forwarder, ok
}

// Comparer returns s as a Comparer, or nil. Another program's spiller has one if it embeds a spill.Spiller.
func Comparer(s Spiller) remotequeue.Comparer {
	switch s := s.(type) {
	case remotequeue.Comparer:
		return s
	case interface{ Attach(*remotequeue.Attachment) }:
		return remotequeue.Attach(s, nil)
	default:
		return nil
	}
}

// noRegions holds the defaults.
type noRegions struct{}

func (noRegions) HasTarget(time.Time, regions.Request) bool                     { return false }
func (noRegions) HasWorkingTarget(time.Time, regions.Request) bool              { return false }
func (noRegions) HasOtherHolder(time.Time, regions.Request, regions.ID) bool    { return false }
func (noRegions) Rooms(time.Time, *regions.Request) []conversations.Target      { return nil }
func (noRegions) IsElsewhere(*regions.Request) bool                             { return false }
func (noRegions) NoLarger(time.Time, *regions.Request, regions.ID) []regions.ID { return nil }
