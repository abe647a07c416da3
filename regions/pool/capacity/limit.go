package capacity

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// fullKV is the KV cache utilization at which a pod is full. The remaining 10% lets running
	// sequences grow; without that room the engine would preempt them and compute their tokens
	// again.
	fullKV core.Permille = 900

	// sizeHalfLife is the half-life of the mean memory per sequence. It spans a few long generations,
	// so that a burst of young, small sequences does not hide how large they will become.
	sizeHalfLife = time.Minute

	// raiseIdle and raiseFull are the intervals at which Limit.byQueue, the limit learned from
	// queueing, is raised again in case the workload has changed. While the pod runs below the
	// limit, the limit rises by a sixteenth every raiseIdle. While the pod runs at the limit
	// without a queue, it rises every raiseFull, by twice as much each time. Long requests stretch
	// both intervals, because the effect of an increase on memory shows only as the added sequences
	// grow.
	raiseIdle = 10 * time.Second
	raiseFull = time.Second

	// minBatch is the smallest maximum batch size that is recognized as one. A pod that runs only a
	// few long prompts often queues twice at the same count by chance.
	minBatch = 8
)

// Limit tracks how many sequences fit in a pod now. That is often far fewer than its configured
// maximum, because KV memory or prefill capacity runs out first. The zero value imposes no limit.
type Limit struct {
	// kv and sequences are decayed sums over memory reports. Their ratio is the mean KV utilization
	// of one sequence.
	kv, sequences int64
	decayed       time.Time
	byMemory      int // sequences that fit in memory; 0 if unknown

	waited   bool      // requests were waiting in the previous report
	running  int       // running sequences in the previous report
	served   uint64    // Load.Served in the previous report
	blocked  int       // running sequences while requests keep waiting; otherwise 0
	byQueue  int       // running sequences when the pod last stopped starting more; 0 if it never did
	step     int       // the last increase of byQueue at full load
	adjusted time.Time // when byQueue last changed

	refusal refusal

	proven int // most sequences seen running
	// peak is like proven, but counts only reports of a load without a queue. It is exact, whereas proven may
	// include a peer agent's request that had just ended.
	peak int

	plateau int // see Limit.Plateau
	batch   int // the engine's maximum batch size; 0 if unknown
}

// Memory returns the limit after a report that running sequences use the fraction kv of the pod's KV
// cache. The limit is those sequences plus as many average ones as fit in the free memory.
func (l Limit) Memory(running int, kv core.Permille, now time.Time) Limit {
	if running <= 0 || kv <= 0 {
		l.byMemory = l.fitting(0, 0)
		return l
	}
	const unit = 1 << 10 // keeps precision when the sums are halved
	if halvings := now.Sub(l.decayed) / sizeHalfLife; halvings > 0 {
		l.kv, l.sequences, l.decayed = l.kv>>halvings, l.sequences>>halvings, now
	}
	l.kv += int64(kv) * unit
	l.sequences += int64(running) * unit
	l.byMemory = l.fitting(running, kv)
	return l
}

// fitting returns how many sequences fit in memory, or 0 if their size is unknown.
func (l Limit) fitting(running int, kv core.Permille) int {
	if l.kv == 0 {
		return 0
	}
	return max(1, running+int(int64(fullKV-kv)*l.sequences/l.kv))
}

// Load describes the requests inside a pod.
type Load struct {
	Running, Waiting int
	// Stalled means that requests are waiting for longer than the prompts ahead of them explain, so the
	// pod is out of slots or memory.
	Stalled bool
	// Generating counts the running requests that are known to have had a token, and Served those that the pod has completed.
	Generating int
	Served     uint64
	// Service is the mean time that a request holds a slot, or 0 if unknown.
	Service time.Duration
	// Plateau is the latest [Limit.Plateau] of any pod of the model, or 0.
	Plateau int
}

// Queue returns the limit after a report of the pod's load.
//
// One report of a queue means little, since a request may just be waiting for the engine's next step.
// After two in a row the pod is full for as long as the queue lasts.
//
// A queue alone does not show how many sequences fit, because the requests may only be waiting for
// the prefill of earlier prompts. The queue sets a lasting limit only if the pod has stalled (see
// Load.Stalled), or if the running count is unchanged and at least l.peak. A count below minBatch
// may be unchanged only because the pod reads one long prompt, so it counts only if all those requests
// generate, one has ended meanwhile, or a pod has stopped at that count before. The limit then rises
// gradually, and is dropped if the pod goes on to run more.
//
// A pod that queues at its peak, and at exactly the count where a pod of the model has stopped before,
// has reached its engine's maximum batch size. That setting does not depend on the workload, so the
// limit stays there. It is only tested with one more sequence while the pod is full.
func (l Limit) Queue(load Load, now time.Time) Limit {
	running, waiting, service := load.Running, load.Waiting, load.Service
	l.blocked = 0
	if waiting > 0 && l.waited {
		// An engine that is still starting requests must not run out of them before the next reports.
		l.blocked = max(1, running+2*max(0, running-l.running))
	}
	if running > max(l.byQueue, l.peak, l.running) {
		l.byQueue = 0 // the queue was a backlog of prompts
	}
	if running > l.batch {
		l.batch = 0
	}
	atPeak := waiting > 0 && running >= l.peak
	l.plateau = 0
	mayBeReading := load.Generating < running && load.Served == l.served
	isCredible := running >= minBatch || running == load.Plateau || !mayBeReading
	if atPeak && l.waited && running == l.running && running > 0 && isCredible {
		l.plateau = l.blocked
	}
	switch since := now.Sub(l.adjusted); {
	case atPeak && running >= minBatch && (running == l.batch || running == load.Plateau):
		l.batch, l.proven, l.peak = running, running, running
		l.byQueue, l.step, l.adjusted = running, 0, now
	case l.blocked > 0 && load.Stalled, l.plateau > 0:
		// A pod may also stall briefly, so one report removes at most a quarter of its limit.
		l.proven = max(1, running, l.proven*3/4)
		l.peak, l.batch = l.proven, 0
		l.byQueue, l.step, l.adjusted = l.proven, 0, now
	case waiting > 0, l.byQueue == 0:
	case l.batch > 0:
		if running >= l.byQueue && since >= max(raiseIdle, 2*service) {
			l.byQueue, l.adjusted = l.batch+1, now
		}
	case running >= l.byQueue && since >= max(raiseFull, service/2):
		l.step = max(1, 2*l.step)
		l.byQueue, l.adjusted = l.byQueue+l.step, now
	case since >= max(raiseIdle, 2*service):
		l.byQueue, l.step, l.adjusted = l.byQueue+max(1, l.byQueue/16), 0, now
	}
	if l.byQueue > maxGuess {
		l.byQueue = 0
	}
	l = l.Started(running)
	if waiting == 0 {
		l.peak = max(l.peak, running)
	}
	l.waited, l.running, l.served = waiting > 0, running, load.Served
	return l
}

// Started returns the limit after the pod ran that many sequences without delaying any.
func (l Limit) Started(running int) Limit {
	l.proven = max(l.proven, running)
	return l
}

// Plateau returns the pod's running sequences if the last two reports showed a queue and that same
// count, which is also the most that the pod has run; see [Limit.Queue]. Otherwise it returns 0.
func (l Limit) Plateau() int { return l.plateau }

// Batch returns the engine's maximum batch size, or 0 if it is unknown. [Limit.Slots] exceeds it while it is tested.
func (l Limit) Batch() int { return l.batch }

// Guess returns a maximum slot count for pods that have no configured or reported one: twice the
// most sequences that this pod has run.
func (l Limit) Guess() int { return min(2*l.proven, maxGuess) }

// Slots returns how many sequences fit now, at most ceiling.
func (l Limit) Slots(ceiling int) int {
	for _, n := range [...]int{l.byMemory, l.blocked, l.byQueue, l.refusal.limit} {
		if n > 0 {
			ceiling = min(ceiling, n)
		}
	}
	return ceiling
}
