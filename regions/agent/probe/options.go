package probe

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Prober checks a pod's health.
type Prober interface {
	// Probe checks on a new connection whether pod serves model. It must return
	// when ctx is done and be safe for concurrent use. Only the Sight of the
	// result is used; zero means inconclusive.
	Probe(ctx context.Context, pod core.Pod, model core.ModelName) core.Observation
}

// Options configure a [Runner].
type Options struct {
	Policy Policy
	// Round is required. It checks a whole pod, even one without models, and passes each model's result to report as soon
	// as it is known. Zero means inconclusive.
	Round func(ctx context.Context, pod core.Pod, report func(core.ModelName, core.ObservationKind))
	// Activity, if not nil, returns the number of requests on a pod and the time since its last output. A healthy pod's
	// rounds are then up to 2 s apart while it delivers output, or has no requests in a pool of over 250 pods.
	Activity func(core.PodID) (requests int, silence time.Duration)
	// After holds slower work that follows a pod's rounds, even postponed ones, without delaying them. Rounds that end
	// while a function is running lead to one more call.
	After []func(context.Context, core.PodID)
	// Canary runs the synthetic inference probes scheduled by [Policy.Canary].
	// Nil disables them.
	Canary Prober
	// CanaryTimeout is how long a canary waits for its token.
	CanaryTimeout time.Duration
	// CanaryConcurrency is how many canaries run at a time.
	CanaryConcurrency int
	// OnChange is called on every state change. It is also called for the first
	// observation of each pod and model, to replace any stale state in the
	// receiver. Calls for one pod and model are serialized, and stop once
	// SetPods removes it. OnChange must be fast and must not call the Runner.
	OnChange func(pod core.PodID, model core.ModelName, from, to core.PodState, why string)
	// OnChecks, if not nil, is called when [State.Checks] changes, under the same rules as OnChange.
	OnChecks func(pod core.PodID, model core.ModelName, checks verdict.Checks)
	// OnSuspect, if not nil, is called when [State.Suspect] changes, under the
	// same rules as OnChange.
	OnSuspect func(pod core.PodID, model core.ModelName, suspect bool)
	// Logger, if not nil, logs each state change.
	Logger *slog.Logger
	// Registry, if not nil, receives the runner's metrics.
	Registry *prometheus.Registry
}

// The default timeouts of the checks in a round.
const (
	// ReachTimeout lets each probe end before the next is due. A hung pod is then detected within 1.3 s (one interval plus
	// two timeouts).
	ReachTimeout = 400 * time.Millisecond
	// AnswerTimeout is longer, because most OpenAI servers run one event loop, which a large prompt blocks while it is parsed.
	AnswerTimeout = 2 * time.Second
)

// DefaultOptions returns the defaults.
//
// A canary gets 10 s, ample for one token from a short prompt on an idle pod. A
// concurrency of 32 allows 3 canaries per second if all of them hang, and
// hundreds otherwise.
func DefaultOptions() Options {
	return Options{Policy: DefaultPolicy(), CanaryTimeout: 10 * time.Second, CanaryConcurrency: 32}
}
