package executor

import (
	"context"
	"errors"
	"time"
)

// TokensPerBlock is TensorRT-LLM's usual size of a KV cache block.
const TokensPerBlock = 64

// failure is a value of the reason label of nv_inference_request_failure, in Triton's order.
type failure int

const (
	failRejected failure = iota
	failCanceled
	failBackend
	failOther
)

// FailureNames holds the reason label for each index of Counters.Failures.
var FailureNames = [...]string{"REJECTED", "CANCELED", "BACKEND", "OTHER"}

// Counters holds Triton's statistics for a loaded model. They are updated only when a request
// ends.
type Counters struct {
	Success  int64
	Failures [len(FailureNames)]int64
	Request  time.Duration // total time of successful requests, from arrival to end
	Queue    time.Duration // part of Request spent in Triton's scheduler queue
	Infer    time.Duration // part of Request spent in the backend
	Last     time.Time     // end of the last success
}

// timing records when a request arrived and when its execution began.
type timing struct{ arrived, begun time.Time }

// count records a finished request. Triton counts a request as successful even if a Python
// backend returns an error response or abandons it after a client disconnect, because the
// execution itself succeeded.
func (e *Engine) count(t timing, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := &e.counts
	switch {
	case errors.Is(err, errQueueFull), errors.Is(err, errQueueTimeout):
		c.Failures[failRejected]++
	case errors.Is(err, errDead):
		c.Failures[failBackend]++
	case t.begun.IsZero() && errors.Is(err, context.Canceled):
		c.Failures[failCanceled]++ // canceled while in Triton's queue
	case t.begun.IsZero() && err != nil:
		c.Failures[failOther]++
	default:
		now := time.Now()
		c.Success++
		c.Request += now.Sub(t.arrived)
		c.Queue += t.begun.Sub(t.arrived)
		c.Infer += now.Sub(t.begun)
		c.Last = now
	}
}

// Gauges is a snapshot of a loaded model's counters and load.
type Gauges struct {
	Counters
	Waiting, Active, Prefilling int
	Blocks                      int // KV cache blocks in use
}

// Gauges returns a snapshot of the engine's counters and load.
func (e *Engine) Gauges() Gauges {
	e.mu.Lock()
	defer e.mu.Unlock()
	g := Gauges{Counters: e.counts, Waiting: len(e.waiting), Active: len(e.running)}
	for s := range e.running {
		g.Blocks += int(s.tokens.Load()+TokensPerBlock-1) / TokensPerBlock
		if !s.prefilled.Load() {
			g.Prefilling++
		}
	}
	g.Blocks = min(g.Blocks, e.model.KVBlocks)
	return g
}
