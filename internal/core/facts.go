package core

import "time"

// Facts holds the reported and estimated capacity and load of one model on one
// pod. It does not cover health. A zero field carries no information.
type Facts struct {
	// Slots is how many sequences of the model the pod runs concurrently, and
	// Source is the origin of that number. Zero keeps the value from discovery.
	Slots  int
	Source SlotsSource
	// Batch is how many requests Triton's scheduler runs at once, according to the model's configuration.
	Batch int
	// Engine is the model that does this model's work, such as the widest step of an ensemble. The models of a pod that
	// have the same engine share its slots.
	Engine ModelName
	// Sequences means that the model uses Triton's sequence batcher.
	Sequences bool
	// OwnQueue means that the model's configuration gives Triton's queue priorities, a timeout or a maximum length.
	OwnQueue bool
	// Fingerprint identifies the loaded version and configuration of the model.
	Fingerprint Fingerprint
	// Waiting and Active are the queued and running requests that the pod
	// reports, from all senders, or -1 if not reported. KV is the KV cache
	// utilization.
	Waiting, Active int
	KV              Permille
	// CacheTokens is how many tokens the pod says that its prefix cache holds, or 0 if it does not say.
	CacheTokens int64
	// CacheBlock is how many tokens that cache keeps together, or 0 if the pod does not say.
	CacheBlock int64
	// CacheQueries counts the prompt tokens that the engine has looked up in that cache, and CacheHits those that it has found.
	CacheQueries, CacheHits uint64
	// CacheOff means that the engine says that it keeps no prompts.
	CacheOff bool
	// Generated is a counter that rises while the engine generates, or 0 if it has none.
	Generated int64
	// Open is the number of requests that the engine's HTTP server holds, or 0 if it does not say. Unlike Active, it
	// includes one whose prompt is being read.
	Open int
	// At is the time of the pod's report, or zero if there is none.
	At time.Time
}

// PodLoad is one agent's in-flight request count on one pod. The agents of a
// region exchange these counts.
type PodLoad struct {
	Pod      PodID
	Model    ModelName
	InFlight uint32
	// Starting is how many of those requests are streams that await their first token, and
	// Prefill is the number of prompt bytes that the pod must read for them.
	Starting, Prefill uint32
}
