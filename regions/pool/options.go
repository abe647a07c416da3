package pool

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/routing/conversations"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/outlier"
	"github.com/rhumb-lb/rhumb/regions/prefix"
)

// Options configure a [Pool].
type Options struct {
	// Models are registered up front, so that requests for them get [NoPod]
	// rather than [UnknownModel] before any pod is discovered.
	Models []regions.ModelName
	// DefaultSlots is the slot count of a pod with no reported, configured or
	// learned value. It is a limit unless Infer is set.
	DefaultSlots int
	// Infer makes DefaultSlots a first guess, which grows while the pod starts what it is sent. The pool
	// then finds a full pod by Triton's configuration, late first tokens or its throughput.
	Infer bool
	// Prefixes, if not nil, records which prompts each pod was sent. Cache-aware balancing needs it.
	Prefixes *prefix.Index
	// CacheOverflow returns a model's current setting for conversations that outgrow the caches. It runs under the pool's lock,
	// and may be nil.
	CacheOverflow func(regions.ModelName) conversations.Overflow
	// CacheTokens returns the operator's figure for the tokens that the cache of one of a model's pods keeps, or 0. It runs under
	// the pool's lock, and may be nil.
	CacheTokens func(regions.ModelName) int64
	// ReuseWithin, if positive, is how long a connection may be idle and still carry a KServe HTTP request that
	// cannot be repeated. Among equally loaded pods, such requests mostly go to one that has a connection.
	ReuseWithin time.Duration
	// Outlier configures slow start and ejection.
	Outlier outlier.Policy
	// HalfLife is the half-life of the pool's mean service time and TTFT.
	HalfLife time.Duration
	// Selector is called once per model to create its selector. Nil means
	// [balance.CacheAware], which is least connections for requests without [regions.Request.Prefix].
	Selector func(regions.ModelName) balance.Selector
	// Seed randomizes tie-breaking between pods. It should differ between the
	// agents of a region.
	Seed uint64
	// OnFree is called, without the pool's lock, when a model may have gained a
	// free slot. It must be fast and tolerate spurious calls. A slot that one of
	// several peers has freed is announced by the next [Pool.Tick].
	OnFree func(regions.ModelName)
	// WantGauges is called when a new report from a pod could let waiting requests start. It runs under the pool's lock,
	// and must not block.
	WantGauges func(regions.PodID)
	// OnDone is called, without the pool's lock, when a request that held a slot
	// ends.
	OnDone func(now time.Time, r Result)
	// Registry, if not nil, receives the pool's metrics.
	Registry *prometheus.Registry
}

// Result describes a finished request for [Options.OnDone].
type Result struct {
	Pod   regions.PodID
	Model regions.ModelName
	// InFlight is the number of other requests for the model on the pod at claim
	// time, from all agents. Ahead is the pod's reported queue length at that
	// time.
	InFlight, Ahead int
	Outcome         regions.Outcome
}

// DefaultOptions returns the defaults. A 10 s half-life averages over enough
// generations (1 to 60 s each), yet forgets a slow period within a minute.
// Eight slots is a cautious start for a pod of unknown capacity.
func DefaultOptions() Options {
	return Options{
		DefaultSlots: 8,
		Outlier:      outlier.DefaultPolicy(),
		HalfLife:     10 * time.Second,
	}
}
