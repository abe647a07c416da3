package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/internal/optional"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// This file finds the optional methods of a [Pool]. For those of a [Spiller], see package spilling.

// fullPool has every method that a search looks for.
type fullPool interface {
	portChecker
	healthJudge
	silenceJudge
	podLister
	busyJudge
	loadEstimator
	contextKeeper
}

var _ fullPool = (*pool.Pool)(nil)

// portChecker is a Pool that knows which APIs (ports) each of its pods serves.
type portChecker interface {
	Check(req regions.Request) pool.Refusal
	AllServe(model regions.ModelName, f regions.Frontend) bool
}

// healthJudge is a Pool that judges whether its pods serve a model.
type healthJudge interface {
	Diverts(now time.Time, model regions.ModelName) bool
	Working(now time.Time, model regions.ModelName) bool
	ClaimSilent(now time.Time, req regions.Request) *pool.Lease
}

// silenceJudge is a Pool that knows which of its pods send nothing.
type silenceJudge interface {
	SilentPods(model regions.ModelName) []regions.PodID
}

// podLister is a Pool that knows which pods could serve a request.
type podLister interface {
	Eligible(req regions.Request) []regions.PodID
}

// busyJudge is a Pool that knows whether its pods are working.
type busyJudge interface {
	LastBusy(now time.Time, req regions.Request) time.Time
}

// loadEstimator is a Pool that estimates what its pods have cached and have yet to read, and how busy they are.
type loadEstimator interface {
	Caches(now time.Time, req regions.Request) prefix.Local
	Backlog(now time.Time, model regions.ModelName, cached int) time.Duration
	SlotInterval(model regions.ModelName) time.Duration
	Occupancy(now time.Time, model regions.ModelName) (requests, pods int, service time.Duration)
}

// contextKeeper is a Pool that knows whether its caches have room for a conversation.
type contextKeeper interface {
	Announce(now time.Time, req regions.Request) uint64
	Advise(now time.Time, req *regions.Request, targets []conversations.Target) conversations.Advice
	Conclude(now time.Time, req *regions.Request, movedTo regions.ID)
}

func (p *Places) ports() portChecker    { return optional.Or[portChecker](p.Pool, soundPods{}) }
func (p *Places) health() healthJudge   { return optional.Or[healthJudge](p.Pool, soundPods{}) }
func (p *Places) lister() podLister     { return optional.Or[podLister](p.Pool, soundPods{}) }
func (p *Places) silence() silenceJudge { return optional.Or[silenceJudge](p.Pool, soundPods{}) }

func (p *Places) judgesHealth() bool {
	_, isDefault := p.health().(soundPods)
	return !isDefault
}

// The next three have no default. They return nil for a pool that lacks the methods, which turns their rules off.

func (p *Places) busy() busyJudge          { return optional.Or[busyJudge](p.Pool, nil) }
func (p *Places) contexts() contextKeeper  { return optional.Or[contextKeeper](p.Pool, nil) }
func (p *Places) estimates() loadEstimator { return optional.Or[loadEstimator](p.Pool, nil) }

// soundPods holds the defaults: every pod works, and serves every API.
type soundPods struct{}

func (soundPods) Check(regions.Request) pool.Refusal                 { return pool.Claimed }
func (soundPods) AllServe(regions.ModelName, regions.Frontend) bool  { return true }
func (soundPods) Diverts(time.Time, regions.ModelName) bool          { return false }
func (soundPods) Working(time.Time, regions.ModelName) bool          { return true }
func (soundPods) ClaimSilent(time.Time, regions.Request) *pool.Lease { return nil }
func (soundPods) SilentPods(regions.ModelName) []regions.PodID       { return nil }
func (soundPods) Eligible(regions.Request) []regions.PodID           { return nil }
