// Package placement holds what one gateway knows about the places to which it can send a request. The agent and the drills
// both construct a [Region], so both run the same rules. status.go has the periodic steps that depend on the fleet.
//
// The subpackages have the rules: place chooses a destination, admit queues a request until it has one, spill knows the
// other regions, and retry decides what follows a failed attempt.
package placement

import (
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Options configures a [Region].
type Options struct {
	// ID is the region's name.
	ID core.RegionID
	// Pool configures the pool. [New] sets its Prefixes and, if OnFree is nil, has a free slot wake the queue.
	Pool pool.Options
	// Queue configures the queues. Without any limit on the wait, it stands for [admit.DefaultOptions].
	Queue admit.Options
	// Spill describes the fleet, or is nil if there are no other regions. [New] sets its Region and Prefixes.
	Spill *spill.Options
}

// DefaultOptions returns the options of a lone gateway with default settings.
func DefaultOptions(id core.RegionID) Options {
	return Options{ID: id, Pool: pool.DefaultOptions(), Queue: admit.DefaultOptions()}
}

// Region owns a gateway's pool of pods, its queues, its spillover to other regions and its budgets for retries and copies.
// It does no I/O, and is safe for concurrent use.
type Region struct {
	Pool  *pool.Pool
	Queue *admit.Admission
	// Spill is nil if there are no other regions.
	Spill *spill.Spiller
	// Places is what each search chooses from. Requests leave the region only once Places.Spill is set. The caller does
	// that before the first request, because it alone knows how the regions' copies of a model differ.
	Places place.Places
	// Prefixes records which prompts were sent to which pods and regions.
	Prefixes prefix.Index
	// Retries and Copies limit the load that failures can add.
	Retries retry.Budgets
	Copies  evict.Budgets

	futility    retry.Futility
	spilledIn   place.SpilledIn
	emptying    atomic.Bool
	queueLimits atomic.Pointer[admit.Options]
}

// New returns a Region without pods.
func New(o Options) *Region {
	r := new(Region)
	queue := withDefaultLimits(o.Queue)
	r.Queue = admit.New(queue)
	r.queueLimits.Store(&queue)
	o.Pool.Prefixes = &r.Prefixes
	if o.Pool.OnFree == nil {
		o.Pool.OnFree = r.Queue.Free
	}
	r.Pool = pool.New(o.Pool)
	if o.Spill != nil {
		fleet := *o.Spill
		fleet.Region, fleet.Prefixes = o.ID, &r.Prefixes
		r.Spill = spill.New(fleet)
	}
	r.Places = place.Places{Region: o.ID, Pool: r.Pool, SpilledIn: &r.spilledIn, Emptying: &r.emptying}
	return r
}

func withDefaultLimits(o admit.Options) admit.Options {
	if o.MaxWait != 0 || o.StalledWait != 0 {
		return o
	}
	defaults := admit.DefaultOptions()
	defaults.Now, defaults.Registry, defaults.NewestFirst = o.Now, o.Registry, o.NewestFirst
	return defaults
}

// QueueLimits returns the queues' current options, which the caller must not change.
func (r *Region) QueueLimits() *admit.Options { return r.queueLimits.Load() }

// SetQueueLimits replaces the queues' limits; see [admit.Admission.SetLimits]. It must not be called concurrently.
func (r *Region) SetQueueLimits(o admit.Options) {
	r.queueLimits.Store(new(r.Queue.SetLimits(withDefaultLimits(o))))
}

// Limits bound the attempts of one request.
type Limits struct {
	// ResumeWait is how long an interrupted response waits for a pod that can resume it.
	ResumeWait time.Duration
	// Replays and Misses are the most retries of a request that may have started, and of one that has not.
	Replays, Misses int
}

// Prepare sets up the search and the retry policy of a new request. The caller owns all three values, so that they need no
// allocation of their own.
func (r *Region) Prepare(query *core.Query, search *place.Search, policy *retry.Policy, l Limits) {
	*search = place.Search{Places: &r.Places, Query: query, ResumeWait: l.ResumeWait}
	policy.Search, policy.Futility = search, &r.futility
	policy.Tries = retry.Tries{Budgets: &r.Retries, Model: query.Model, Replays: l.Replays, Misses: l.Misses}
}

// Forget frees the records of copies and retries for the models that have been removed.
func (r *Region) Forget(isRemoved func(core.ModelName) bool) {
	r.Copies.Forget(isRemoved)
	r.futility.Forget(isRemoved)
}
