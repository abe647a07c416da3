package executor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	errQueueFull    = errors.New("queue is full")
	errQueueTimeout = errors.New("request timed out in the queue")
	errDead         = errors.New("backend is dead")
)

// Engine runs the sequences of one loaded model: a first-in first-out queue in
// front of a fixed number of slots.
type Engine struct {
	server *Server
	model  Model

	mu      sync.Mutex // guards the fields below
	running map[*sequence]struct{}
	waiting []ticket
	counts  Counters
	stats   backendStats

	batching batch
}

// sequence is a request that holds a slot. Its token count (prompt plus output so far)
// determines its KV cache usage.
type sequence struct {
	tokens    atomic.Int64
	prefilled atomic.Bool
}

// ticket is a queued request, which receives its slot on it.
type ticket chan *sequence

// Step is one backend response: a single token when streaming, otherwise the whole text.
type Step struct {
	Text   string
	Tokens int
	Finish string // finish reason: "stop" or "length" in the last step, otherwise "None"
}

// Last reports whether s is the final step.
func (s Step) Last() bool { return s.Finish != "None" }

func newEngine(s *Server, m Model) *Engine {
	return &Engine{server: s, model: m, running: make(map[*sequence]struct{}), stats: newBackendStats(m), batching: batch{prefilling: make(chan struct{}, 1)}}
}

// Model returns the engine's model.
func (e *Engine) Model() Model { return e.model }

// acquireSlot waits for a slot, for at most the shorter of timeout and the model's queue
// timeout. It fails with errQueueFull, errQueueTimeout or ctx's error.
func (e *Engine) acquireSlot(ctx context.Context, timeout time.Duration) (*sequence, error) {
	e.mu.Lock()
	if len(e.running) < e.model.Slots {
		defer e.mu.Unlock()
		return e.admitLocked(), nil
	}
	if e.model.QueueLimit > 0 && len(e.waiting) >= e.model.QueueLimit {
		e.mu.Unlock()
		return nil, errQueueFull
	}
	t := make(ticket, 1)
	e.waiting = append(e.waiting, t)
	e.mu.Unlock()

	if q := e.model.QueueTimeout; q > 0 && (timeout <= 0 || q < timeout) {
		timeout = q
	}
	var expired <-chan time.Time
	if e.model.Queues() && timeout > 0 {
		expired = time.After(timeout)
	}
	select {
	case s := <-t:
		return s, nil
	case <-expired:
		return e.withdraw(t, errQueueTimeout)
	case <-ctx.Done():
		s, err := e.withdraw(t, ctx.Err())
		if err == nil {
			e.releaseSlot(s)
		}
		return nil, ctx.Err()
	}
}

// withdraw takes the ticket out of the queue, or returns the slot that it was
// granted in the meantime.
func (e *Engine) withdraw(t ticket, why error) (*sequence, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if i := slices.Index(e.waiting, t); i >= 0 {
		e.waiting = slices.Delete(e.waiting, i, i+1)
		return nil, why
	}
	return <-t, nil
}

func (e *Engine) admitLocked() *sequence {
	s := new(sequence)
	e.running[s] = struct{}{}
	e.server.gpu.change(time.Now(), 1)
	e.server.ledger.batch(e.model.Name, len(e.running))
	return s
}

// releaseSlot frees the slot and grants it to the first queued request.
func (e *Engine) releaseSlot(s *sequence) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.running, s)
	e.server.gpu.change(time.Now(), -1)
	if len(e.waiting) > 0 {
		t := e.waiting[0]
		e.waiting = e.waiting[1:]
		t <- e.admitLocked()
	}
}

// generate queues and runs a request, passing each step to emit. It stops early if emit fails or
// ctx is canceled.
func (e *Engine) generate(ctx context.Context, j *Job, q Request, emit func(Step) error) error {
	t := timing{arrived: time.Now()}
	if !e.model.Queues() {
		t.begun = t.arrived // Triton counts waiting inside a backend as compute time
	}
	s, err := e.acquireSlot(ctx, q.Timeout)
	if err != nil {
		e.count(t, err)
		return err
	}
	t.begun = cmp.Or(t.begun, time.Now())
	var text strings.Builder
	n, last := 0, t.begun
	err = e.decode(ctx, s, q, func(one Step) error {
		n++
		s.tokens.Add(1)
		j.tokens.Add(1)
		e.observe(&last, n, q)
		text.WriteString(one.Text)
		switch {
		case !q.Stream && !one.Last():
			return nil
		case !q.Stream:
			one = Step{text.String(), n, one.Finish}
		case e.model.Cumulative:
			one.Text = text.String()
		}
		return emit(one)
	})
	e.releaseSlot(s)
	e.count(t, err)
	if err == nil {
		e.observeEnd(time.Since(t.begun), n, q)
	}
	return err
}

// decode runs a sequence that holds a slot: prefill, then one token at a time.
func (e *Engine) decode(ctx context.Context, s *sequence, q Request, each func(Step) error) error {
	s.tokens.Store(int64(q.PromptTokens))
	if err := e.prefill(ctx, q.PromptTokens); err != nil {
		return err
	}
	s.prefilled.Store(true)
	e.batching.decoding.Add(1)
	defer e.batching.decoding.Add(-1)
	var pacing pacer
	limit := min(q.MaxTokens, e.model.MaxTokens-q.PromptTokens)
	state, text := newTextState(e.model, q.Prompt), newStopBuffer(q.Stop)
	for n := 1; ; n++ {
		one, piece := Step{Tokens: 1, Finish: "None"}, ""
		if state.stops(e.model.StopEvery) {
			one.Finish = "stop"
		} else {
			piece = state.next()
			state = state.add(piece)
			if n == limit {
				one.Finish = "length"
			}
		}
		seen, hit := text.add(piece, one.Last())
		if one.Text = seen; hit {
			one.Finish = "stop"
		}
		if err := each(one); err != nil {
			return err
		}
		if one.Last() {
			return nil
		}
		if err := pacing.pause(e.tokenInterval(), func(d time.Duration) error { return e.pause(ctx, d) }); err != nil {
			return err
		}
	}
}

// pause simulates d of compute time, then applies any injected backend fault.
func (e *Engine) pause(ctx context.Context, d time.Duration) error {
	if err := e.server.Pause(ctx, d); err != nil {
		return err
	}
	return e.server.faults.checkBackend(ctx, e.model.Name)
}

func (e *Engine) batch() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.running)
}

// idle reports whether no request is running or queued.
func (e *Engine) idle() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.running) == 0 && len(e.waiting) == 0
}

// interToken returns the time between tokens at the given batch size. It grows linearly from
// InterToken for one sequence to BatchPenalty permille more with every slot busy.
func interToken(m Model, batch int) time.Duration {
	if m.Slots < 2 || batch < 2 {
		return m.InterToken
	}
	extra := int64(m.BatchPenalty) * int64(min(batch, m.Slots)-1) / int64(m.Slots-1)
	return m.InterToken + time.Duration(int64(m.InterToken)/1000*extra+int64(m.InterToken)%1000*extra/1000)
}
