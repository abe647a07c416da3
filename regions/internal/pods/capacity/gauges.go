package capacity

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/slots"
)

const (
	// frozenAfter is how long an engine's gauges are used if they do not change and no agent has a request on the pod. Some
	// engines update them only while they serve requests. If the last values showed a full pod, it would get no more.
	frozenAfter = 30 * time.Second

	// gaugeTolerance is the divisor that gives how far the engine's count of running requests may lag behind the agents'.
	gaugeTolerance = 8

	// reportGap is the least time between two reports that show a lasting queue. Closer ones may fall within one step.
	reportGap = 750 * time.Millisecond

	// lastingPlateau is how often a pod must be seen to stop at the same number of requests before that proves its size. Once can be
	// chance, and while other pods have room, a pod that seems small never gets enough requests to show otherwise.
	lastingPlateau = 3

	// roomyKV is the utilization of the KV cache below which a pod without a queue is tried with more requests.
	roomyKV regions.Permille = 850

	// roomFor is how long that lasts without another such report.
	roomFor = 2 * time.Second
)

// Report is what an engine's gauges show, with what the agents know.
type Report struct {
	// Load has the engine's counts, which are -1 if it has none.
	slots.Load
	KV regions.Permille
	// Known counts the agents' requests on the pod.
	Known int
}

// gauges follows an engine's reports.
type gauges struct {
	values  [3]int    // running, waiting and KV
	moved   time.Time // when they last changed, or an agent last had requests on the pod
	counted time.Time // when a report last went into the limit from the queue

	plateau, plateaus int // the latest [slots.Limit.Plateau], and how many reports have had it

	hasRoom bool // the latest report shows no queue, and free memory
	// The limits from memory and from a queue assume that the next request is like the earlier ones. If the pod has room
	// at such a limit, it is given more, in steps that double.
	room, step int
	roomSeen   time.Time
}

// beyond returns the load that the pod is given despite those limits, or 0.
func (g *gauges) beyond(now time.Time) int {
	if !g.hasRoom || now.Sub(g.roomSeen) > roomFor {
		return 0
	}
	return g.room
}

// Reported records a report of a pod with the given size, and reports whether it shows the engine's queue.
//
// A queue is a sign of a full pod only if the engine also reports its running sequences. Triton's own scheduler does not,
// and it has a queue in normal operation, where it collects the next batch.
func (e *Estimator) Reported(now time.Time, size Size, r Report) (gauged bool) {
	g := &e.gauges
	if values := [...]int{r.Running, r.Waiting, int(r.KV)}; values != g.values || r.Known > 0 || values == [3]int{} {
		g.values, g.moved = values, now
	} else if now.Sub(g.moved) > frozenAfter {
		e.memory, e.Queue = e.memory.Memory(0, 0, now), e.Queue.Queue(slots.Load{}, now)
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

func (e *Estimator) countQueue(now time.Time, r Report) {
	load := r.Load
	hasMemory := r.KV < regions.Whole/2
	if hasMemory {
		load.Service = 0 // a higher limit shows its effect at once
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
