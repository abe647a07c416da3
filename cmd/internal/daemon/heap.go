package daemon

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// By default the heap doubles between collections, so that their cost stays in proportion to the allocations. But much of
// a gateway's heap is the prompts of open streams, which the collector does not scan. The heap may therefore grow
// by only half of the bytes that are scanned, or by minHeadroom if that is more.
const (
	minHeadroom                = 16 << 20
	minGCPercent, maxGCPercent = 10, 100
)

// gcPercent returns the value of GOGC for a process with the given bytes in use, of which the collector scans some.
func gcPercent(live, scanned uint64) int {
	headroom := max(minHeadroom, scanned/2)
	return int(min(max(100*headroom/max(live, 1), minGCPercent), maxGCPercent))
}

// LimitHeapGrowth adapts GOGC after each collection from now on, unless the environment sets it. A process that runs
// a gateway calls it once.
func LimitHeapGrowth() {
	if os.Getenv("GOGC") == "" {
		adaptGC(maxGCPercent)
	}
}

// adaptGC changes GOGC from its current value if necessary, and runs again after the next collection.
func adaptGC(current int) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(samples)
	heap, stacks, scanned := samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64()
	percent := gcPercent(heap+stacks, scanned)
	if percent != current {
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), adaptGC, percent) // an object with a pointer shares its memory with no other
}

// manyRecords is the number of records from which reading them leaves several megabytes of garbage.
const manyRecords = 1000

// releaseAfterReading returns the memory that a large set of changes has taken to the system, once the set has been applied.
// An idle gateway would keep it for minutes.
func releaseAfterReading(set *changeset.Set) {
	if set != nil && set.Len() >= manyRecords {
		time.AfterFunc(time.Second, debug.FreeOSMemory)
	}
}
