package core

import (
	"context"
	"errors"
	"time"
)

// errInBand ends a stream with an error event, by the FailInBand switch.
var errInBand = errors.New("in-band failure")

// What the simulated failures say, in the backend's form.
const simulatedFailure = "Error generating stream: simulated failure"

// Answer is how the responses of a request reach its client.
type Answer interface {
	// Send sends one response.
	Send(m Model, q Request, s Step) error
	// Finish ends the answer: with the error if it is not nil.
	Finish(err *Error) End
	// Events tells whether the answer is a stream.
	Events() bool
}

// Generate answers one request. It returns Running for an answer that was not
// ended because its client has left or the pod is gone.
func (s *Server) Generate(ctx context.Context, eng *Engine, j *Job, q Request, out Answer) End {
	refused := refuse(eng.model, q)
	if refused == nil {
		if words, failing := s.faults.fails(); failing {
			refused = Internal("%s", words)
		}
	}
	if refused != nil {
		now := time.Now()
		eng.count(timing{arrived: now, begun: now}, nil)
		return out.Finish(eng.model.broken(refused))
	}
	n := 0
	err := eng.generate(ctx, j, q, func(one Step) error {
		n++
		if err := out.Send(eng.model, q, one); err != nil {
			return err
		}
		if out.Events() && s.faults.failsInBand(n) {
			return errInBand
		}
		return nil
	})
	switch {
	case err == nil:
		return out.Finish(nil)
	case errors.Is(err, errInBand):
		return out.Finish(eng.model.broken(Internal(simulatedFailure)))
	case errors.Is(err, errDead):
		return out.Finish(eng.model.broken(Internal(deadText)))
	case errors.Is(err, errQueueFull):
		full := Unavailable("%sExceeds maximum queue size", q.LogID())
		full.Early = true
		out.Finish(full)
		return Rejected
	case errors.Is(err, errQueueTimeout):
		out.Finish(Unavailable("Request timeout expired"))
		return Rejected
	}
	return Running
}

// broken is how an error of the model's backend is told: an ensemble names itself.
func (m Model) broken(err *Error) *Error {
	err.Late = true
	if m.Flavour == TRTLLM {
		err.Text = "in ensemble '" + m.Name + "', " + err.Text
	}
	return err
}

// refuse is what the backend finds wrong with a request before it queues it.
func refuse(m Model, q Request) *Error {
	switch {
	case q.unprompted:
		return Internal("Error generating stream: 'NoneType' object has no attribute 'as_numpy'")
	case q.garbled != "":
		return Internal("%s", q.garbled)
	case m.Flavour == VLLM && q.Stream && q.Prepend:
		return Internal("Error generating stream: When streaming, `exclude_input_in_output` = False is not allowed.")
	case q.MaxTokens < 1:
		return Internal("Error generating stream: max_tokens must be at least 1, got %d.", q.MaxTokens)
	case q.PromptTokens >= m.MaxTokens:
		return Internal("Error generating stream: The decoder prompt (length %d) is longer than the maximum model length of %d. "+
			"Make sure that `max_model_len` is no smaller than the number of text tokens.", q.PromptTokens, m.MaxTokens)
	}
	return nil
}
