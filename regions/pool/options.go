package pool

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Options configure a [Pool].
type Options struct {
	// Models are registered up front, so that requests for them get [NoPod]
	// rather than [UnknownModel] before any pod is discovered.
	Models []core.ModelName
	// DefaultSlots is the slot count of a pod with no reported, configured or learned value. It is a fixed limit unless
	// Infer is set.
	DefaultSlots int
	// Infer makes DefaultSlots only a first guess, which grows for as long as the pod starts the requests that it is sent. The
	// pool then detects that a pod is full from Triton's configuration, from late first tokens or from the pod's throughput.
	Infer bool
	// Prefixes, if not nil, records which prompts each pod was sent. Cache-aware balancing needs it.
	Prefixes *prefix.Index
	// CacheOverflow returns a model's current setting for conversations that outgrow the caches. It runs under the pool's lock,
	// and may be nil.
	CacheOverflow func(core.ModelName) conversations.Overflow
	// CacheTokens returns the number of tokens that the operator says one pod's prefix cache holds for a model, or 0 if the
	// operator has set none. It runs under the pool's lock, and may be nil.
	CacheTokens func(core.ModelName) int64
	// ReuseWithin, if positive, is how long a connection may have been idle and still be reused for a KServe HTTP request
	// that cannot be retried. Among equally loaded pods, such requests mostly go to a pod that has such a connection.
	ReuseWithin time.Duration
	// Outlier configures slow start and ejection.
	Outlier verdict.OutlierPolicy
	// PassOver is the slowdown from which a pod gets only the requests that it would finish sooner than the others. With
	// zero, no pod is passed over.
	PassOver core.Permille
	// HalfLife is the half-life of the pool's mean service time and TTFT.
	HalfLife time.Duration
	// Selector is called once per model to create its selector. Nil means [balance.CacheAware], which prefers a pod that has
	// the prompt cached, and picks the least loaded pod for requests without [core.Request.Prefix].
	Selector func(core.ModelName) balance.Selector
	// Seed randomizes tie-breaking between pods. It should differ between the
	// agents of a region.
	Seed uint64
	// OnFree is called, without the pool's lock, when a model may have gained a free slot. It must be fast and tolerate
	// spurious calls. If this agent has several peers, a slot that a peer has freed causes no call until the next
	// [Pool.Tick], so the caller should also poll its queues.
	OnFree func(core.ModelName)
	// WantGauges asks the caller to read a pod's gauges now, because a new reading could let waiting requests start. It
	// runs under the pool's lock, and must not block.
	WantGauges func(core.PodID)
	// Registry, if not nil, receives the pool's metrics.
	Registry *prometheus.Registry
}

// DefaultOptions returns the defaults. A 10 s half-life averages over enough
// generations (1 to 60 s each), yet forgets a slow period within a minute.
// Eight slots is a cautious start for a pod of unknown capacity.
func DefaultOptions() Options {
	return Options{
		DefaultSlots: 8,
		Outlier:      verdict.DefaultOutlierPolicy(),
		PassOver:     3 * core.Whole,
		HalfLife:     10 * time.Second,
	}
}
