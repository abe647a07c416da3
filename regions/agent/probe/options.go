package probe

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// Prober checks a pod's health.
type Prober interface {
	// Probe checks on a new connection whether pod serves model. It must return
	// when ctx is done and be safe for concurrent use. Only the Sight of the
	// result is used; zero means inconclusive.
	Probe(ctx context.Context, pod regions.Pod, model regions.ModelName) regions.Observation
}

// Options configure a [Runner].
type Options struct {
	Policy Policy
	// Timeout is how long a probe waits for a response.
	Timeout time.Duration
	// Ports, if not nil, is a second prober that runs after each probe that finds the model ready.
	// It checks the pod's other ports, which may respond more slowly.
	Ports Prober
	// PortsTimeout is how long Ports waits for a response.
	PortsTimeout time.Duration
	// Round, if not nil, replaces the prober, Ports, their timeouts and Concurrency. It checks a whole pod, even one
	// without models, and passes each model's result to report as soon as it is known. Zero means inconclusive.
	Round func(ctx context.Context, pod regions.Pod, report func(regions.ModelName, regions.Sight))
	// Activity, if not nil, returns the number of requests on a pod and the time since its last output. A healthy pod's
	// rounds are then up to 2 s apart while it delivers output, or has no requests in a pool of over 250 pods.
	Activity func(regions.PodID) (requests int, silence time.Duration)
	// After holds slower work that follows a pod's rounds, even postponed ones, without delaying them. Rounds that end
	// while a function is running lead to one more call.
	After []func(context.Context, regions.PodID)
	// Concurrency is how many probes run at a time.
	Concurrency int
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
	OnChange func(pod regions.PodID, model regions.ModelName, from, to regions.PodState, why string)
	// OnChecks, if not nil, is called when [State.Checks] changes, under the same rules as OnChange.
	OnChecks func(pod regions.PodID, model regions.ModelName, checks verdict.Checks)
	// OnSuspect, if not nil, is called when [State.Suspect] changes, under the
	// same rules as OnChange.
	OnSuspect func(pod regions.PodID, model regions.ModelName, suspect bool)
	// Logger, if not nil, logs each state change.
	Logger *slog.Logger
	// Registry, if not nil, receives the runner's metrics.
	Registry *prometheus.Registry
}

// DefaultOptions returns the defaults. With a 400 ms timeout, each probe ends
// before the next is due, and a hung pod is detected within 1.3 s (one interval
// plus two timeouts). A concurrency of 256 lets that many pods hang without
// delaying each other's probes, at the cost of 256 file descriptors.
//
// PortsTimeout is 2 s, because most OpenAI servers run one event loop, which a large prompt blocks
// while it is parsed.
//
// A canary gets 10 s, ample for one token from a short prompt on an idle pod. A
// concurrency of 32 allows 3 canaries per second if all of them hang, and
// hundreds otherwise.
func DefaultOptions() Options {
	return Options{
		Policy: DefaultPolicy(), Timeout: 400 * time.Millisecond, Concurrency: 256,
		PortsTimeout: 2 * time.Second, CanaryTimeout: 10 * time.Second, CanaryConcurrency: 32,
	}
}
