package cachecopy

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Packages prefix and pool set these functions. An exported method in those packages would be part of the public API for good.
var (
	// IndexOf takes a *prefix.Index.
	IndexOf func(index any) Index
	// PoolOf takes a *pool.Pool.
	PoolOf func(pool any) Pool
)

// Index is the prefix index. Its keys are opaque to this package.
type Index interface {
	// Entries returns the valid entries in a section of the table, and the start of the next section. The first section starts at 0,
	// and next is 0 after the last one.
	Entries(now time.Time, start int) (entries []Entry, next int)
	// AddEntries stores entries with their ages. It skips an entry that has expired, or whose place holds a newer one.
	AddEntries(now time.Time, entries []Entry)

	Unshared() []uint64
	Merge(now time.Time, keys []uint64)
}

// Pool has the pods, and each model's ledger of conversations.
type Pool interface {
	PodCaches() []PodCache
	// AdoptPodCaches makes the pool count text that its pods were sent before the pool discovered them.
	AdoptPodCaches([]PodCache)
	// AllContexts is like ReportContexts, but also includes the turns that have not changed, and those of other processes.
	AllContexts(now time.Time) []byte

	ReportContexts(now time.Time) []byte
	MergeContexts(now time.Time, report []byte) error
}

// PodCache describes the prefix cache of one model on one pod.
type PodCache struct {
	// ID is a hash of the pod and the model.
	ID          uint64              `json:"id"`
	Fingerprint regions.Fingerprint `json:"fingerprint"`
	// Emptied is the last time at which the cache may have been empty.
	Emptied time.Time `json:"emptied"`
}
