package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Pool supplies local pods, and what is known about them. [pool.Pool] implements it, and documents its methods.
type Pool interface {
	Claim(now time.Time, req core.Query) (*pool.Lease, pool.Refusal)
	ClaimSilent(now time.Time, req core.Query) *pool.Lease

	// Which pods could serve a request.
	HasPodInRotation(model core.ModelName) bool
	Check(req core.Query) pool.Refusal
	AllServe(model core.ModelName, f core.Frontend) bool
	Eligible(req core.Query) []core.PodID

	// Whether they work.
	ShouldDivert(now time.Time, model core.ModelName) bool
	RespondedRecently(now time.Time, model core.ModelName) bool
	SilentPods(model core.ModelName) []core.PodID
	LastBusy(now time.Time, req core.Query) time.Time

	// What they have cached and have yet to read, and how busy they are.
	CachedPrefix(now time.Time, req core.Query) prefix.Outlook
	Backlog(now time.Time, model core.ModelName, cached int) time.Duration
	SlotInterval(model core.ModelName) time.Duration
	Speed(now time.Time, model core.ModelName) (_ core.Speed, crowding float64)
	Occupancy(now time.Time, model core.ModelName) (requests, pods int, service time.Duration)

	// Whether their caches have room for a conversation.
	AnnounceTurn(now time.Time, req core.Query) uint64
	AdviseTurn(now time.Time, req *core.Query, targets []conversations.Target) conversations.Advice
	AskText(now time.Time, req *core.Query, longest prefix.Match) soonest.Text
	ConcludeTurn(now time.Time, req *core.Query, movedTo core.RegionID)
}

// Spiller supplies peer regions, and what is known about them. Package spill implements all but the [Directory].
type Spiller interface {
	Directory

	// Spill chooses a region, or returns false. must means that there is no local pod, so a region
	// is acceptable even if it already has as much spillover as the plan allows. If the region
	// fails or is full, Spill is called again after the lease's Done.
	Spill(now time.Time, req core.Query, must bool) (SpillLease, bool)
	// Forward leases a region for a request that no local pod can serve, or returns false.
	Forward(now time.Time, req core.Query) (*QueueLease, bool)
	// Join leases a place in the queue of a target.
	Join(now time.Time, req core.Query, region core.RegionID) (*QueueLease, bool)

	// Knows reports whether any region has the model, even if none can serve it now. That
	// distinguishes an unavailable model from an unknown one.
	Knows(model core.ModelName) bool
	// HasTarget reports whether the request has any target region, even a full one.
	HasTarget(now time.Time, req core.Query) bool
	// HasWorkingTarget reports whether it has one that is not known to be silent or failing.
	HasWorkingTarget(now time.Time, req core.Query) bool
	// HasRoom reports whether it has one with a free slot.
	HasRoom(now time.Time, req core.Query) bool
	// Expects reports whether Forward will have a region for the request later.
	Expects(now time.Time, req core.Query) bool
	// HealthOf returns what a region reports about its pods for a model.
	HealthOf(region core.RegionID, model core.ModelName) evict.Health
	// WithoutSparePod returns the regions that would have no pod for the request if they lost one.
	WithoutSparePod(req *core.Query) []core.RegionID

	// Targets appends the regions that a request may go to. areCurrent means that a director has confirmed them in the last few
	// seconds.
	Targets(now time.Time, req *core.Query, into []soonest.Region) (targets []soonest.Region, areCurrent bool)
	// SentBefore returns the longest prefix of the request's prompt that was sent to any of the targets before.
	SentBefore(now time.Time, req *core.Query, targets []soonest.Region) prefix.Match
	// Rooms returns how full the targets' caches are.
	Rooms(now time.Time, req *core.Query) []conversations.Target
	// CountRequest records a request of the region's own clients.
	CountRequest(now time.Time, req *core.Query, sample soonest.Sample)
}

// Directory knows how a model's deployments differ between the regions.
type Directory interface {
	// IsElsewhere reports whether only other regions have the API, the version, the context or the state that a request needs.
	IsElsewhere(req *core.Query) bool
	// NoLarger returns the regions whose context is too small for a request that was too long for the region at. It returns nil
	// unless some other region could serve the request. This region is named by "".
	NoLarger(now time.Time, req *core.Query, at core.RegionID) []core.RegionID
	// HasOtherHolder reports whether a request for a stored response could still be served without the given region.
	HasOtherHolder(now time.Time, req core.Query, than core.RegionID) bool
}
