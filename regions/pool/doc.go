// Package pool assigns requests to a region's pods, and judges the health and capacity of those pods. It combines the set
// of pods from discovery, the results of health checks, the pods' own metrics and its own counts of requests. [Pool.Claim]
// chooses a pod for a request and returns a [Lease], which holds a slot on that pod until [Lease.Done].
//
// One lock covers all models, because models on the same pod share a GPU. Methods whose names end in Locked need that lock.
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
//   - A pod is in rotation while it takes requests. Outlier detection ejects a failing or slow pod from rotation for a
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
//   - A pace is a latency as a multiple of the usual latency for requests of that size, so a higher pace is slower.
//   - A pod is silent while it holds requests but sends no output, and stalled once no normal work explains the silence. A
//     model is silent if it seems stalled as a whole. A canary is a request for one token, with which the agent tests a pod
//     or a model.
//   - A model's breaker is open while the model is failing in this region. New requests then go to other regions if
//     possible.
//   - A speed curve gives a model's TTFT by prompt size. The published curve is the one that directors see. The usual curve
//     is the model's normal speed, and a slowdown is a time in which the published curve is much slower than that.
//   - A model's ledger tracks the cache memory that conversations need. Each request of a conversation is a turn (see
//     package conversations).
//   - A router is a pod that passes requests on to workers, and is also called their frontend. A rank is one of the engines
//     of a data-parallel server, with its own batch and cache.
//   - On a pod with many models, an idle backend rests, so that most ticks skip it. All other backends are awake.
//
// # Reading order
//
//  1. pool.go, options.go, models.go, pod.go and timing.go: the pool, and its state for each pod, backend and model.
//  2. claim.go and choice.go: how a request gets a pod. shortlist.go samples large pools. check.go, eligible.go and
//     versions.go say which pods can serve a request.
//  3. lease.go: what the start and end of a response record. beside.go, observed.go and lease_facts.go have further methods
//     of a lease.
//  4. facts.go and peers.go: a pod's load, from its own reports and from peers.
//  5. capacity.go: how many requests a pod gets.
//  6. verdict.go and ejection.go: whether a pod is in rotation, and the tick.
//  7. status.go, busy.go, activity.go, servicetime.go and metrics.go: what the pool reports.
//
// # Where each rule is
//
// The choice of a pod:
//
//   - warm.go: a request waits for a full pod that has its prompt cached. cache.go estimates what each pod has cached.
//   - contexts.go: a conversation without room in the caches moves or waits. cachesize.go supplies the sizes of the caches.
//   - context.go: a long prompt goes to a pod with a larger context size.
//   - loadcost.go: a model is loaded on another server. loaded.go tracks which models each server has in memory.
//   - ranks.go: a rank of a data-parallel server is chosen.
//   - reserve.go: requests of low priority leave slots free for others.
//   - standby.go: a pod that Kubernetes marks unready gets only what the ready pods cannot take.
//   - connected.go: a pod with an open connection wins a tie.
//
// Capacity:
//
//   - refusal.go: a pod that refuses a request as full gets fewer requests.
//   - gaugedoubt.go: late first tokens overrule an engine's gauges; senderbacklog.go does the same for a single sender.
//     undercount.go ignores gauges that count too few running requests.
//   - workers.go: the workers behind a router are counted. engines.go lets models on one engine share its slots.
//   - podsize.go: the size of a pod is computed for autoscalers.
//   - saved.go and copy.go: proofs and knowledge of the caches survive a restart of the agent.
//   - rest.go: the idle models of a pod with many models rest, so that most ticks skip them.
//
// Health:
//
//   - evidence.go: a model is found to be failing in this region. health.go collects the evidence, and breaker.go times the
//     recovery.
//   - stall.go: a pod is found to be silent or stalled. canary.go tests the suspicion, and usual.go estimates a normal wait.
//   - speed.go: the region's TTFT is measured, by which directors find the region slow. atypical.go and seen.go leave out
//     misleading samples.
//   - baseline.go: a pod's latency is compared only with that of similar requests.
package pool
