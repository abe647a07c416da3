// Package watchdog implements the stall watchdog. It enforces first-byte and inter-token timeouts,
// and shortens them once the pod is out of rotation.
package watchdog

import (
	"errors"
	"runtime"
	"sync"
	"time"
)

// ErrAbandoned is the cause for canceling a request that stalled on a pod out of rotation.
var ErrAbandoned = errors.New("the pod is out of rotation and has stopped sending")

const (
	// abandonedWait is the stall timeout on a pod out of rotation, for requests that can move to
	// another pod. It is about ten times the usual gap between tokens, so a pod that is draining
	// but still generating keeps its requests.
	abandonedWait = time.Second
	// abandonedLast is like abandonedWait, for requests that cannot move off a dead pod. They fail
	// after this time instead of waiting for the full timeout.
	abandonedLast = 30 * time.Second
	// late is the tolerated timer delay. A longer delay means that this process
	// was not scheduled, and so could not have read the response either.
	late = 100 * time.Millisecond
)

// Watchdog is the watchdog of one attempt. It is stopped while the proxy waits for the client.
type Watchdog struct {
	// Paused reports whether a pod out of rotation may yet go on with its requests. One that cannot move then waits
	// for the full timeout. It runs on the timer's goroutine, and may be nil.
	Paused func() bool

	mu        sync.Mutex
	timer     *time.Timer
	waits     bool
	since     time.Time // start of the current wait
	due       time.Time // when the timer is to fire; zero if it is not running
	limit     time.Duration
	why       error // passed to end on timeout
	abandoned bool
	movable   func() bool
	end       func(why error)
}

// New returns a stopped watchdog. movable reports whether the request can move to another pod,
// and end cancels the attempt. Both run on the timer's goroutine.
func New(movable func() bool, end func(why error)) *Watchdog {
	return &Watchdog{movable: movable, end: end}
}

// Wait starts or restarts the timer. If it expires after limit, the attempt is
// canceled, and the error why becomes the cause.
func (v *Watchdog) Wait(limit time.Duration, why error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.waits, v.since, v.limit, v.why = true, time.Now(), limit, why
	v.armLocked(v.since)
}

// Again restarts the timer if it is running.
func (v *Watchdog) Again() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.waits {
		v.since = time.Now()
		v.armLocked(v.since)
	}
}

// Pause ends the current wait. It leaves the timer running, which makes the next Wait cheap.
func (v *Watchdog) Pause() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.waits = false
}

// Silence returns how long the current wait has lasted, or 0 if the proxy is not waiting for the pod.
func (v *Watchdog) Silence() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.waits {
		return 0
	}
	return time.Since(v.since)
}

// Rest ends the current wait and stops the timer.
func (v *Watchdog) Rest() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.waits, v.due = false, time.Time{}
	if v.timer != nil {
		v.timer.Stop()
	}
}

// Abandon sets whether the pod is out of rotation.
func (v *Watchdog) Abandon(out bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.abandoned = out
	if v.waits {
		v.armLocked(time.Now())
	}
}

// armLocked makes sure that the timer fires by the end of the current wait. A timer that fires earlier
// is left alone, because fire starts it again.
func (v *Watchdog) armLocked(now time.Time) {
	left := v.limit - now.Sub(v.since)
	if v.abandoned {
		// Check when the wait has lasted abandonedWait, and at that interval from then on.
		left = min(left, abandonedWait-now.Sub(v.since)%abandonedWait)
	}
	left = max(left, 0)
	due := now.Add(left)
	if !v.due.IsZero() && !v.due.After(due) {
		return
	}
	v.due = due
	if v.timer == nil {
		v.timer = time.AfterFunc(left, v.fire)
		return
	}
	v.timer.Reset(left)
}

func (v *Watchdog) fire() {
	runtime.Gosched() // let a runnable reader of the response go first
	v.mu.Lock()
	if by := min(time.Since(v.due), time.Since(v.since)); by > late && !v.due.IsZero() {
		v.since = v.since.Add(by) // a pause of this process does not count against the pod
	}
	v.due = time.Time{}
	silent := time.Since(v.since)
	over, out, why := v.waits && silent >= v.limit, v.waits && v.abandoned, v.why
	v.mu.Unlock()
	switch {
	case over:
		v.end(why)
	case out && silent >= abandonedLast && (v.Paused == nil || !v.Paused()), out && silent >= abandonedWait && v.movable():
		v.end(ErrAbandoned)
	default:
		v.mu.Lock()
		defer v.mu.Unlock()
		if v.waits {
			v.armLocked(time.Now())
		}
	}
}
