package executor

import (
	"context"
	"sync/atomic"
	"time"
)

// batch is the state of continuous batching: whether a prompt is in prefill (one at a time) and
// how many sequences are decoding.
type batch struct {
	prefilling chan struct{} // semaphore of capacity 1
	decoding   atomic.Int32
}

// When prefill and decoding overlap, prefill runs at prefillSpeedPercent of its normal speed and
// each token takes decodeSlowdown times as long. The drills' GPU model uses the same values.
const (
	prefillSpeedPercent = 80
	decodeSlowdown      = 2
)

// prefill waits for as long as the model takes to process a prompt of the given length.
func (e *Engine) prefill(ctx context.Context, tokens int) error {
	d := time.Duration(tokens) * e.model.PrefillPerToken
	if !e.model.Continuous {
		return e.pause(ctx, d)
	}
	select {
	case e.batching.prefilling <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-e.batching.prefilling }()
	if e.batching.decoding.Load() > 0 {
		d = d * 100 / prefillSpeedPercent
	}
	return e.pause(ctx, d)
}

// tokenInterval returns the time between tokens for the current batch.
func (e *Engine) tokenInterval() time.Duration {
	if !e.model.Continuous {
		return interToken(e.model, e.batch())
	}
	d := interToken(e.model, int(e.batching.decoding.Load()))
	if len(e.batching.prefilling) > 0 {
		d *= decodeSlowdown
	}
	return d
}

// pacer keeps a sequence on schedule when timers fire late on a busy machine. It subtracts the
// overrun from later pauses, shortening each by at most half.
type pacer struct{ lag time.Duration }

func (p *pacer) pause(d time.Duration, do func(time.Duration) error) error {
	begun, less := time.Now(), min(p.lag, d/2)
	if err := do(d - less); err != nil {
		return err
	}
	// Do not catch up after an overrun of d or more, which is an injected hang or slowdown.
	if took := time.Since(begun); took < 2*d {
		p.lag = max(0, p.lag-less+took-(d-less))
	}
	return nil
}
