package guard

import (
	"context"
	"math"
	"runtime/debug"
	counts "runtime/metrics"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// stage is the level of memory pressure.
type stage int32

const (
	enough stage = iota
	scarce       // idle connections are closed
	full         // new connections and requests are also rejected
)

// scarceAt and fullAt are the percentages of the memory limit at which the stages scarce and full
// begin. They are the values that Envoy recommends for edge proxies. When memory is this close to
// the limit, the garbage collector runs constantly. Closing connections helps, because their
// bodies, buffers and goroutines hold most of the memory.
const (
	scarceAt, fullAt = 95, 98
	// checkEvery is the interval between memory checks. It is short compared to the seconds that
	// clients need to send gigabytes. A check takes microseconds.
	checkEvery = 500 * time.Millisecond
)

// stageAt returns the pressure level for the given live bytes.
func stageAt(alive, limit int64) stage {
	switch {
	case limit <= 0 || alive < limit/100*scarceAt:
		return enough
	case alive < limit/100*fullAt:
		return scarce
	default:
		return full
	}
}

// MemoryLimit returns the default for [Limits].Memory: 80% of GOMEMLIMIT, leaving the rest for
// garbage, or 0 if that is unset. The guard never sets the runtime's limit, since several
// agents may share a process.
func MemoryLimit() int64 {
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		return limit / 5 * 4
	}
	return 0
}

// liveBytes returns the bytes in the live heap, stacks and runtime metadata. Total memory would
// mislead: near GOMEMLIMIT, garbage fills it before every collection.
func liveBytes() int64 {
	samples := []counts.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/os-stacks:bytes"},
		{Name: "/memory/classes/metadata/mcache/inuse:bytes"},
		{Name: "/memory/classes/metadata/mspan/inuse:bytes"},
		{Name: "/memory/classes/metadata/other:bytes"},
		{Name: "/memory/classes/other:bytes"},
	}
	counts.Read(samples)
	var sum uint64
	for _, s := range samples {
		if s.Value.Kind() == counts.KindUint64 {
			sum += s.Value.Uint64()
		}
	}
	return int64(min(sum, math.MaxInt64))
}

// Run watches the memory until ctx is done.
func (g *Guard) Run(ctx context.Context) error {
	for range wakeup.Every(ctx, checkEvery) {
		g.check()
		g.settleUnread()
	}
	return nil
}

// check updates the pressure level and closes idle connections if memory is short.
func (g *Guard) check() {
	limit, now := g.rules.Load().Memory, g.alive()
	to := stageAt(now, limit)
	if from := stage(g.stage.Swap(int32(to))); from != to {
		g.log.Warn("memory pressure changed", "from", from.String(), "to", to.String(), "alive", now, "limit", limit)
	}
	g.metrics.stage.Set(float64(to))
	if to == enough {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.makeRoomLocked(&g.all, noMemory) {
	}
}

// String names the stage, for logs.
func (s stage) String() string { return [...]string{"enough", "scarce", "full"}[s] }

// Full reports whether a request on a guarded connection should be rejected for lack of memory.
func Full(ctx context.Context) bool {
	c := connFrom(ctx)
	return c != nil && stage(c.guard.stage.Load()) == full
}
