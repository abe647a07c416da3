package saltcheck

import (
	"sync"
	"time"
)

// A pod's checks end with its process, but the workers behind a router can change at any time.
const (
	// lifetime is how long Obeyed holds without another measurement.
	lifetime = 30 * time.Minute
	// retryAfter is the time until the next measurement after one that gave Unknown, renewAfter that after Obeyed, and
	// forgiveAfter that after Ignored.
	retryAfter, renewAfter, forgiveAfter = time.Minute, 10 * time.Minute, time.Hour
)

// Checks holds a Check for each API of one model on one pod.
type Checks [apis]Check

// Ignored returns the paths on which the pod was last seen to ignore the salt.
func (all *Checks) Ignored(now time.Time) (paths []string) {
	for api := range all {
		if all[api].Verdict(now) == Ignored {
			paths = append(paths, API(api).Path())
		}
	}
	return paths
}

// Check holds the result of the measurements on one API. The zero value is ready to use, and it is safe for concurrent use.
type Check struct {
	mu       sync.Mutex
	verdict  Result
	measured time.Time // when verdict was found
	due      time.Time // of the next measurement
	failed   bool      // the latest measurement gave Unknown
	running  *Run
}

// Run is a measurement in progress.
type Run struct {
	Began time.Time
	Done  chan struct{} // closed by [Check.End]
}

// Verdict returns what is known now.
func (c *Check) Verdict(now time.Time) Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verdictLocked(now)
}

func (c *Check) verdictLocked(now time.Time) Result {
	if c.verdict == Obeyed && now.Sub(c.measured) > lifetime {
		return Unknown
	}
	return c.verdict
}

// Begin reports whether the caller must now measure the pod, and then call [Check.End]. awaited is the measurement for which a
// response should wait, or nil: one that is likely to give a verdict where there is none.
func (c *Check) Begin(now time.Time) (isDue bool, awaited *Run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isDue = c.running == nil && !now.Before(c.due); isDue {
		c.running = &Run{Began: now, Done: make(chan struct{})}
	}
	if c.failed || c.verdictLocked(now) != Unknown {
		return isDue, nil
	}
	return isDue, c.running
}

// End records the result of a measurement. Unknown leaves the previous verdict as it is.
func (c *Check) End(now time.Time, v Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = v == Unknown
	c.due = now.Add([...]time.Duration{Unknown: retryAfter, Obeyed: renewAfter, Ignored: forgiveAfter}[v])
	if !c.failed {
		c.verdict, c.measured = v, now
	}
	close(c.running.Done)
	c.running = nil
}
