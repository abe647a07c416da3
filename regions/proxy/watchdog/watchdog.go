// Package watchdog implements the stall watchdog. It enforces first-byte and inter-token timeouts,
// and has a silent attempt reviewed once its pod is out of rotation.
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
	// reviewEvery is how often a silent attempt on a pod out of rotation is reviewed. It is about ten times the usual gap
	// between tokens, so a pod that is draining but still generating keeps its requests.
	reviewEvery = time.Second
	// late is the tolerated timer delay. A longer delay means that this process
	// was not scheduled, and so could not have read the response either.
	late = 100 * time.Millisecond
)

// Attempt is what a watchdog guards. Its methods run on the timer's goroutine.
type Attempt interface {
	// TimeOut is called when a wait has reached its limit.
	TimeOut(why error)
	// Review is called for each further second of a wait on a pod that is out of rotation.
	Review()
}

// Watchdog is the watchdog of one attempt. It is stopped at first, and while the proxy waits for the client.
type Watchdog struct {
	Attempt Attempt

	mu        sync.Mutex
	timer     *time.Timer
	waits     bool
	since     time.Time // start of the current wait
	due       time.Time // when the timer is to fire; zero if it is not running
	limit     time.Duration
	why       error // passed to TimeOut
	abandoned bool
}

// Wait starts or restarts the timer. If it expires after limit, the attempt times out with the error why.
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
		// Check when the wait has lasted reviewEvery, and at that interval from then on.
		left = min(left, reviewEvery-now.Sub(v.since)%reviewEvery)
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
	if over {
		v.Attempt.TimeOut(why)
		return
	}
	if out && silent >= reviewEvery {
		v.Attempt.Review()
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.waits {
		v.armLocked(time.Now())
	}
}
