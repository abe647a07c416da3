// Package pool assigns requests to a region's pods, and judges the health and capacity of those pods. It combines the set
// of pods from discovery, the results of health checks, the pods' own metrics and its own counts of requests. [Pool.Claim]
// chooses a pod for a request and returns a [Lease], which holds a slot on that pod until [Lease.Done].
//
// One lock covers all models, because models on the same pod share a GPU. Methods whose names end in Locked need that lock, as do
// those of the pool's parts.
// The package has no clock, goroutines or I/O. Callers pass the time, so the simulator can run the same code. Changes that
// depend on time happen in a tick. [Pool.Claim], [Pool.Canaries], [Pool.Models] and [Pool.Tick] each run a tick if 100 ms
// have passed since the last one.
//
// # Terms
//
//   - A backend is one model on one pod. A comment on a backend often calls it "the pod". The engine is the pod's server
//     software. A fingerprint identifies the version and configuration of the model that a pod has loaded.
//   - A slot is a pod's capacity for one request. Each backend's estimator learns the number of slots (see package
//     capacity).
//   - A pod is in rotation while it takes requests. Outlier detection ejects a failing pod from rotation for a
//     time. After a pod returns, slow start gradually raises its open slots, which are those that may be used.
//   - An agent is a gateway process with its own pool. A peer is another agent of the region, which uses the same pods. A
//     pod's load is the requests that it has from all agents. Directors divide clients among regions, by the regions'
//     status.
//   - A candidate is a pod that may get a request. The model's selector (see package balance) picks one of the candidates.
//   - A sender is the party that controls a request, usually an API key. What only one or two senders experience is not
//     evidence about a pod, because their own requests may be the cause.
//   - Gauges are an engine's own metrics of its running requests, its queue and its KV cache.
//   - A proof is the number of requests that a pod is known to run at once.
//   - A stream is a request whose response is sent token by token. It is starting until its first token arrives, and
//     overdue if that takes much longer than the usual time to first token (TTFT).
//   - A pace is the time that a pod takes for a unit of work, so a higher pace is slower. A much slower pod is passed over.
//   - A pod is silent while it holds requests but sends no output, and stalled once no normal work explains the silence. A
//     model is silent if it seems stalled as a whole. A canary is a request for one token, with which the agent tests a pod
//     or a model.
//   - A model's breaker is open while the model is failing in this region. New requests then go to other regions if
//     possible.
//   - A model's published speed is the one that directors and gateways see. Its usual speed is its normal one, and a slowdown
//     is a time in which the published speed is much lower than that.
//   - A model's ledger tracks the cache memory that conversations need. Each request of a conversation is a turn (see
//     package conversations).
//   - A router is a pod that passes requests on to workers, and is also called their frontend. A rank is one of the engines
//     of a data-parallel server, with its own batch and cache.
//   - On a pod with many models, an idle backend rests, so that most ticks skip it. All other backends are awake.
//
// # Reading order
//
// Start with pod.go. It declares the pod, the backend and the model as lists of parts, one for each subject. The file of a
// subject declares its parts, and has the rules that combine them with those of other subjects. A rule is a method of the
// backend, model or set that it changes, and its arguments name all else that it needs. Only the entry points, and the steps
// that coordinate several parts, are methods of [Pool].
//
//  1. The pool: pool.go has the tick, and options.go the settings. podset.go, modelset.go, prompts.go and events.go are the
//     pool's own parts.
//  2. A request: eligible.go says which pods can serve it, claim.go and choice.go choose one, and lease.go holds the slot.
//     reserve.go keeps slots from requests of low priority.
//  3. A pod's load: load.go counts this agent's requests, and streams.go follows their first tokens. peers.go adds the
//     requests of other agents, and facts.go the pod's own reports.
//  4. A pod's size: sizing.go passes the evidence to package capacity, and refusal.go handles a pod that says it is full.
//     contexts.go counts tokens where a pod's requests share one context.
//  5. A pod's health: checks.go applies health checks, ejection.go ejects failing pods, and stall.go watches output.
//     work.go measures each finished request, from which pace.go finds slow pods.
//  6. A model's health: health.go opens the breaker, canary.go tests suspicions, and deaths.go records crashes.
//  7. Caches: cache.go tracks what each pod has cached, affinity.go sends requests there, and conversations.go keeps
//     conversations from overfilling the caches.
//  8. Special servers: workers.go (routers), ranks.go (data-parallel servers), groups.go (many models on a pod) and
//     loading.go (models that are loaded on demand).
//  9. Results: status.go, with the figures of latency.go, speed.go, crowding.go and podsize.go. saved.go carries state over a
//     restart.
package pool
