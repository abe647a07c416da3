package executor

import (
	"context"
	"errors"
	"time"
)

// errInBand ends a stream with an error event. See [Faults.FailInBand].
var errInBand = errors.New("the model reported an error inside the response")

// simulatedFailure is the message of injected errors, in the backend's format.
const simulatedFailure = "Error generating stream: simulated failure"

// Answer writes a request's responses to the client. Each frontend implements it.
type Answer interface {
	// Send sends one response.
	Send(m Model, q Request, s Step) error
	// Finish ends the response, reporting err if it is not nil, and returns the outcome.
	Finish(err *Error) End
	// Events reports whether the response is streamed.
	Events() bool
}

// Generate runs a request and writes its responses to out. It returns Running if the response is
// incomplete because the client disconnected or the pod stopped.
func (s *Server) Generate(ctx context.Context, eng *Engine, j *Job, q Request, out Answer) End {
	refused := validateRequest(eng.model, q)
	if refused == nil {
		if message, failing := s.faults.nextFailure(); failing {
			refused = Internal("%s", message)
		}
	}
	if refused != nil {
		now := time.Now()
		eng.count(timing{arrived: now, begun: now}, nil)
		return out.Finish(eng.model.backendError(refused))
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
		return out.Finish(eng.model.backendError(Internal(simulatedFailure)))
	case errors.Is(err, errDead):
		return out.Finish(eng.model.backendError(Internal(deadText)))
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

// backendError marks err as raised by the backend. An ensemble prefixes its own name.
func (m Model) backendError(err *Error) *Error {
	err.Late = true
	if m.Flavour == TRTLLM {
		err.Text = "in ensemble '" + m.Name + "', " + err.Text
	}
	return err
}

// validateRequest applies the checks that the backend makes before queueing a request.
func validateRequest(m Model, q Request) *Error {
	switch {
	case q.promptMissing:
		return Internal("Error generating stream: 'NoneType' object has no attribute 'as_numpy'")
	case q.utf8Error != "":
		return Internal("%s", q.utf8Error)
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
