package capacity

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// frozenAfter is how long an engine's gauges are trusted while they do not change and no agent has a request on the
	// pod. Some engines update their gauges only while they serve requests. If the last values showed a full pod, that pod
	// would otherwise never get another request.
	frozenAfter = 30 * time.Second

	// The engine's count of running requests may lag behind the agents' count. A pod therefore counts as being at its limit
	// if its gauge is within 1/gaugeTolerance of the limit.
	gaugeTolerance = 8

	// reportGap is the least time between two reports that together show a lasting queue. Reports that are closer may fall
	// within one step of the engine.
	reportGap = 750 * time.Millisecond

	// lastingPlateau is how many reports must show the same plateau before the plateau proves the pod's size. A single
	// plateau can be chance. Such a mistake would last, because while other pods have room, a pod that seems small never
	// gets enough requests to show otherwise.
	lastingPlateau = 3

	// roomyKV is the utilization of the KV cache below which a pod without a queue is tried with more requests.
	roomyKV core.Permille = 850

	// roomFor is how long a pod keeps the higher limit that it got for showing free memory and no queue at its limit, unless
	// another report renews that higher limit.
	roomFor = 2 * time.Second
)

// Report is one reading of an engine's gauges, together with the agents' own count of requests.
type Report struct {
	// Load has the engine's counts of running and waiting requests. Each is -1 if the engine does not report it.
	Load
	KV core.Permille
	// Known counts the agents' requests on the pod.
	Known int
}

// gauges is the state that the estimator keeps between an engine's reports.
type gauges struct {
	values  [3]int    // the latest running requests, waiting requests and KV cache utilization
	moved   time.Time // when values last changed, or an agent last had requests on the pod
	counted time.Time // when a report was last applied to Estimator.Queue

	plateau, plateaus int // the latest plateau, and how many reports have shown it

	hasRoom bool // the latest report shows no queue, and free memory
	// The limits from memory and from a queue assume that the next request is like the earlier ones. If a pod still has
	// room at such a limit, it is given more requests. room is the raised limit, step is the latest increase, which doubles
	// each time, and roomSeen is the time of that increase.
	room, step int
	roomSeen   time.Time
}

// beyond returns the load that the pod is given despite the limits from memory and from a queue, because it has just shown
// free memory and no queue at those limits. It returns 0 if the pod has not.
func (g *gauges) beyond(now time.Time) int {
	if !g.hasRoom || now.Sub(g.roomSeen) > roomFor {
		return 0
	}
	return g.room
}

// Reported records the reading r of the gauges of a pod whose current size is size. The reading updates the pod's proof, and
// its limits from memory and from a queue. Reported reports whether r gives a usable length of the engine's queue, in which
// case the caller should set [Given.Gauged].
//
// A queue is a sign of a full pod only if the engine also reports its running sequences. Triton's own scheduler does not
// report them, and has a queue in normal operation, in which it collects the next batch.
func (e *Estimator) Reported(now time.Time, size Size, r Report) (gauged bool) {
	g := &e.gauges
	if values := [...]int{r.Running, r.Waiting, int(r.KV)}; values != g.values || r.Known > 0 || values == [3]int{} {
		g.values, g.moved = values, now
	} else if now.Sub(g.moved) > frozenAfter {
		e.memory, e.Queue = e.memory.Memory(0, 0, now), e.Queue.Queue(Load{}, now)
		return false
	}
	if r.Running < 0 {
		e.memory = e.memory.Memory(r.Known, r.KV, now)
		return false
	}
	e.memory = e.memory.Memory(r.Running, r.KV, now)
	e.proof.ran(r.Running)
	e.mostReported = max(e.mostReported, r.Running)
	if r.Waiting < 0 {
		return false
	}
	e.findRoom(now, size, r)
	if now.Sub(g.counted) >= reportGap {
		g.counted = now
		e.countQueue(now, r)
	}
	return true
}

// findRoom raises the load that a pod is given if the pod runs at a found limit while requests wait in the gateway, and r
// shows neither a queue nor a shortage of memory.
func (e *Estimator) findRoom(now time.Time, size Size, r Report) {
	g := &e.gauges
	if g.hasRoom = r.Waiting == 0 && r.KV < roomyKV; g.beyond(now) == 0 {
		g.room, g.step = 0, 0
	}
	wasAsked := now.Sub(e.window.asked) < roomFor
	isAtLimit := r.Running >= size.Admits-size.Admits/gaugeTolerance
	if g.hasRoom && wasAsked && isAtLimit && size.Basis == Found {
		g.step = max(2, 2*g.step)
		g.room, g.roomSeen = size.Admits+g.step, now
	}
}

// countQueue applies r to the limit that is learned from the engine's queue. It marks the pod as full if the pod has a
// queue at its maximum batch size or at a lasting plateau.
func (e *Estimator) countQueue(now time.Time, r Report) {
	load := r.Load
	hasMemory := r.KV < core.Whole/2
	if hasMemory {
		load.Service = 0 // with memory to spare, a higher limit shows its effect at once, so it may rise sooner
	}
	e.Queue = e.Queue.Queue(load, now)
	isAtBatchSize := r.Waiting > 0 && load.Running == e.Queue.Batch()
	isAtPlateau := e.Queue.Plateau() > 0 && hasMemory
	if isAtPlateau {
		e.gauges.countPlateau(e.Queue.Plateau())
	}
	if isAtBatchSize || isAtPlateau && e.gauges.plateaus >= lastingPlateau {
		e.proof.filled(now, load.Running)
	}
}

func (g *gauges) countPlateau(running int) {
	if running != g.plateau {
		g.plateau = running
		g.plateaus = 0
	}
	g.plateaus++
}
