package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Entry is a request as it enters a queue.
type Entry struct {
	// Request is the entry's own copy, in which MaxWait is the time that is left, and Memory is all that the request holds.
	core.Request

	// Awaits is what the request enters the queue for.
	Awaits core.Resource
	// MayLeave means that another region could serve the request, so it is tried on arrival even behind a queue.
	MayLeave bool
	// Timeout is how long the client says that it waits for output, or 0. Unlike Until, it is not enforced.
	Timeout time.Duration
	// Patience, if not nil, lets the request wait beyond MaxWait while its pods are working.
	Patience Patience
	// Quota, if not nil, must be reserved before the request may leave the queue.
	Quota core.Quota

	// These fields decide which free slots can fit the request. [NewEntry] sets them.
	fingerprint   core.Fingerprint
	isRetry       bool // a pod has failed the request
	isPinned      bool // only some pods may serve it
	hasLastResort bool
}

// NewEntry returns the entry with which a request waits for a slot.
func NewEntry(q *core.Query) Entry {
	return Entry{Request: q.Request, fingerprint: q.Fingerprint, isRetry: len(q.Tried) > 0, isPinned: q.Pods != nil, hasLastResort: q.LastResort != nil}
}

// Patience postpones the end of a request's wait for a slot.
type Patience interface {
	// Extend returns the current deadline, and whether it is still receding. It must be quick, and may be called from
	// any goroutine, but not concurrently.
	Extend(now time.Time) (due time.Time, recedes bool)
}
