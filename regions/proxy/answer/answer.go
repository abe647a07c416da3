// Package answer assembles a client's response from the output of one pod, or of several if
// pods fail. It handles the framing of server-sent events, of JSON lines, of a JSON object built from events,
// and of gRPC streams. Package [resume] decides how the text is continued.
//
// lines.go handles the JSON lines of Ollama's own API.
package answer

import (
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// maxPart bounds the size of one event or gRPC message in bytes. Even with log
// probabilities, events have only tens of kilobytes. A larger one is relayed
// unparsed and prevents resumption.
const maxPart = 1 << 20

// Payload is a request body for a pod.
type Payload interface {
	// Open returns the body from its start, for a new attempt. If the body is not
	// in memory, each read calls onProgress, so that the caller can
	// tell progress from a stall.
	Open(onProgress func()) io.ReadCloser
	// Length returns the size in bytes, or -1 if it is unknown.
	Length() int64
	// Whole reports whether the body can be opened again.
	Whole() bool
}

// Answer tracks a response across pods. Apart from the readers returned by Open, it must be
// used by one goroutine.
type Answer interface {
	Payload
	Listener
	Narrator
	// Complete reports whether the client has received the last event. A connection that breaks after that is no interruption.
	Complete() bool
	// Failed reports whether an error event of the pod or of a peer has ended the client's response.
	Failed() bool
	// Finishing reports whether the response is known to be about to end; see [resume.Session.Finishing].
	Finishing() bool
	// Usage returns the tokens so far. [Calls] has none, because it counts each inference on its own.
	Usage() usage.Tokens
	// OutputEvents returns the number of events so far that had output, or 0 if the response is not relayed event by event.
	OutputEvents() int
}

// Listener parses a pod's response.
type Listener interface {
	// Hear consumes the next bytes of the current pod's response.
	Hear(p []byte) Heard
	// Over handles the clean end of the current pod's response.
	Over(trailers http.Header) Heard
}

// Narrator resumes or terminates an interrupted response.
type Narrator interface {
	// Continue prepares the payload for the next pod and returns output that the
	// client must receive first. An error means that no pod should continue the
	// response. The error is resume.ErrComplete if the response is already
	// complete.
	Continue(now time.Time) ([]byte, error)
	// Interrupt returns the bytes that end the response with the given error message.
	Interrupt(cause string) []byte
	// Refusal returns why the response cannot be resumed, or "" if it currently can.
	Refusal() resume.Reason
}

// Heard is the result of parsing part of a response. At most one of Cut and End is set.
type Heard struct {
	// Out is the output for the client. It is valid until the next call, and may be a part of the input.
	Out []byte
	// Some reports that the pod has really begun to respond: a complete event or a final error
	// arrived, as opposed to a keep-alive or a retryable error.
	Some bool
	// Output reports that the current pod has sent model output, as opposed to a
	// preamble such as a role chunk.
	Output bool
	// Told is the number of errors that the pod reported inside the response
	// body.
	Told int
	// Sick reports that the pod sent an error after some output. Such an error counts against the
	// pod. An error before any output may be the request's fault whatever its text, because error
	// messages quote client input.
	Sick bool
	// Cut is the error that interrupted the pod's response, or nil if there was no interruption.
	Cut error
	// End is io.EOF if the response is complete, or an unrecoverable error.
	End error
}

// Then merges h with the result that follows it.
func (h Heard) Then(next Heard) Heard {
	next.Out = append(h.Out, next.Out...)
	next.Some, next.Sick, next.Told = h.Some || next.Some, h.Sick || next.Sick, h.Told+next.Told
	next.Output = h.Output || next.Output
	return next
}
