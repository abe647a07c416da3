// Package resume continues an interrupted text generation on another pod. It rewrites requests
// and events, and does no I/O.
//
// A [Session] sees one request's body and each event of the response, and records the text
// delivered. If the pod is lost, [Session.Continue] builds a request with that text appended to
// the prompt and the token limit reduced.
//
// This is valid only if the remaining output depends on nothing but the text so far and per-token
// parameters. Parameters are therefore allowlisted; other requests are forwarded but not resumed,
// and [Session.Refusal] says why. The caller must choose a pod with the same model fingerprint,
// that is, the same model version and configuration. Tokenization at the point of interruption may
// differ, so the continuation is valid but not necessarily identical.
//
// A chat's reasoning is continued like its text, if the engine can do that. With greedy sampling, output
// that cannot go into a prompt is generated again and compared instead.
//
// To use a Session:
//
//   - Call [Open] and send Body to a pod.
//   - Pass each event to Event and relay the result, unless the error is a retryable
//     [*PodError].
//   - If Stopped is true or the response ends cleanly, relay the result of Finish.
//   - After a broken connection, a retryable error or [ErrCut], call Continue and send the body
//     to another pod. While Probing is true, read the response and send the body from Advance.
//   - If Continue returns [ErrComplete], relay the result of Finish. For any other error, send
//     the pod's error event if there is one, or else Terminal.
//
// handover.go lets a client's own proxy hand a stream to another region, so that the client pays for no probe.
package resume

import (
	"errors"
	"time"
)

// Errors from Continue and Finish.
var (
	// ErrComplete means that nothing is missing: the final event or all requested tokens have
	// arrived.
	ErrComplete = errors.New("the stream is complete")
	// ErrCut means that the response ended cleanly but without its final event.
	ErrCut = errors.New("the pod's response ended before its final event")
	// ErrSpent means that the stream has reached its resume limit.
	ErrSpent = errors.New("the stream was resumed too often")
)

// EarlyError means that another resumption is not allowed before Until. It wraps ErrSpent.
type EarlyError struct{ Until time.Time }

// Error returns the message of ErrSpent.
func (e *EarlyError) Error() string { return ErrSpent.Error() }

// Unwrap returns ErrSpent.
func (e *EarlyError) Unwrap() error { return ErrSpent }

// Limits bounds a session's memory and how often it resumes.
type Limits struct {
	// Text is the maximum output kept, in bytes. A longer stream is relayed but not resumed.
	Text int
	// Resumes is the number of resumptions allowed without delay. One more is allowed once Pause has
	// passed since the previous one. Zero disables resumption.
	Resumes int
	Pause   time.Duration
	// Answer is the maximum size in bytes of the text in a non-streaming response that a
	// [Gathering] assembles from a pod's events. A longer response fails with [ErrAnswer].
	Answer int
}

// DefaultLimits returns the default limits.
//
// Text is 256 KiB, about 60,000 tokens, which is more than models produce in one response. Resumes
// is 2, so that a stream survives the crash of a pod and of its replacement. An immediate third
// failure suggests that the request crashes pods, but after the Pause of 10 s a rollout is the
// likelier cause, so one more resumption is allowed. Answer, the limit on a non-streaming response
// that a [Gathering] assembles from events, is 4 MiB, about a million tokens. Such a response can
// no longer be resumed once it exceeds Text.
func DefaultLimits() Limits {
	return Limits{Text: 256 << 10, Resumes: 2, Pause: 10 * time.Second, Answer: 4 << 20}
}

// Resumes counts a stream's resumptions. The zero value is ready to use.
type Resumes struct {
	n    int
	last time.Time
}

// Take counts a resumption. It returns [ErrSpent] if none is left, or an [*EarlyError] if one
// is allowed later.
func (r *Resumes) Take(now time.Time, l Limits) error {
	switch early := r.last.Add(l.Pause); {
	case l.Resumes < 1, r.n > l.Resumes:
		return ErrSpent
	case r.n == l.Resumes && now.Before(early):
		return &EarlyError{early}
	}
	r.n++
	r.last = now
	return nil
}

// Count returns the number of resumptions.
func (r *Resumes) Count() int { return r.n }

// Counts holds a session's statistics, for metrics and trailers.
type Counts struct {
	// Resumes is the number of successful calls to Continue.
	Resumes int
	// Tokens is the number of tokens delivered from all pods. Exact means that the pods reported
	// it; otherwise each event with text counts as one.
	Tokens int
	Exact  bool
	// InputTokens is the prompt's token count as reported by the first pod, or 0.
	InputTokens int
	// Text is the number of text bytes delivered.
	Text int
}
