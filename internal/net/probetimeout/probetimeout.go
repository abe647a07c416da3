// Package probetimeout provides the timeout of health checks, which allows for a process that is starved of CPU.
//
// distance.go gives a distant pod longer timeouts.
package probetimeout

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
)

const (
	// timeoutSteps is the number of steps into which a probe's timeout is
	// divided. With a 400 ms timeout each step is 50 ms, far above normal
	// scheduling delay.
	timeoutSteps = 8
	// lateDivisor sets the tolerance: a step counts in full if it overruns by at
	// most 1/lateDivisor of its length.
	lateDivisor = 2
	// discount is how many late steps count as one punctual step toward the timeout. For example,
	// if every timer fires 100 ms late, a 400 ms timeout takes 32 steps of 150 ms, or 4.8 s.
	discount = 4
)

// errTimeout is the cancellation cause of a probe that timed out.
var errTimeout = errors.New("probe timed out")

// adaptiveTimeout is a timeout that stretches while this process is starved of
// CPU. A throttled agent reads good responses late, and would otherwise mark
// all pods down at once. The idea is Lifeguard's local health awareness (Dadgar
// et al., 2018). Starved time still counts a little, so a hung pod is
// eventually detected.
type adaptiveTimeout struct {
	step  time.Duration
	began time.Time // start of the current step
	left  int       // remaining time, in 1/discount of a step
}

func newAdaptiveTimeout(wait time.Duration, now time.Time) adaptiveTimeout {
	return adaptiveTimeout{step: wait / timeoutSteps, began: now, left: timeoutSteps * discount}
}

// advance ends the current step at now and reports whether the timeout has
// expired.
func (p *adaptiveTimeout) advance(now time.Time) bool {
	if now.Sub(p.began) <= p.step+p.step/lateDivisor {
		p.left -= discount
	} else {
		p.left--
	}
	p.began = now
	return p.left <= 0
}

// Expired reports whether a context from [WithTimeout] has timed out.
func Expired(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errTimeout) }

// WithTimeout returns a context for a health check that is canceled after wait, or later while this process is starved
// of CPU.
func WithTimeout(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	p := newAdaptiveTimeout(wait, time.Now())
	var mu sync.Mutex // guards p and the timer
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(p.step, func() {
		// Timer functions run ahead of the run queue. Yield, to experience the
		// same scheduling delay as the goroutine that reads the response.
		runtime.Gosched()
		mu.Lock()
		defer mu.Unlock()
		switch {
		case ctx.Err() != nil: // the probe has finished
		case p.advance(time.Now()):
			cancel(errTimeout)
		default:
			timer.Reset(p.step)
		}
	})
	return ctx, func() {
		cancel(nil)
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
	}
}
