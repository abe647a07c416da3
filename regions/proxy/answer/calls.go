package answer

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// Calls tracks a gRPC ModelStreamInfer stream of a text model. Requests may arrive at any time,
// each with its own responses. If the pod is lost, unfinished and later requests go to the next
// pod.
//
// Compressed or oversized messages pass unchanged and disable resumption for the stream.
type Calls struct {
	opts   CallOptions
	from   io.ReadCloser
	pumped chan struct{} // closed when reading from the client stops; nil before the first Open

	mu       sync.Mutex
	change   sync.Cond
	requests []*streamRequest
	body     *podBody // sent to the current pod
	slots    Slots    // the current pod's slots
	held     int      // slots held in addition to the first
	polled   bool     // a poll for a slot is scheduled
	unparsed []byte   // unparsed request bytes to forward
	opaque   bool     // a message could not be parsed, so requests are no longer tracked
	stateful bool     // the pod holds sequence state between requests
	draining bool     // the current pod only finishes the requests that it has
	received int      // number of messages that were parsed
	begun    bool     // a request has arrived
	// failed holds the IDs of failed requests. The pod may still send their final
	// marker (an empty last response), which the client did not ask for.
	failed map[string]struct{}
	// aliases is the counter from which aliasLocked makes unique request IDs.
	aliases   int
	clientErr error // error that ended the client's side; io.EOF for a half-close

	delegates bool // see DelegateCounts

	used usage.Tokens // tokens of finished requests that TakeUsage has not returned yet
	// untracked and untrackedBytes measure the responses and the size of requests that were not parsed.
	untracked      meter.Meter
	untrackedBytes int
	ends           untrackedEnds
	finished       atomic.Bool // see Finished

	// Parser state for the current pod's response.
	in    []byte // incomplete message
	heard int    // number of messages that were parsed
	pass  int    // remaining bytes of a message that is relayed unparsed
}

// CallOptions configures [Calls].
type CallOptions struct {
	Profile resume.Profile
	Limits  resume.Limits
	// Keep is the maximum total size of outstanding requests kept for resumption, in bytes.
	Keep int
	// Resume allows interrupted requests to continue on another pod.
	Resume bool
	// Arrived is called for each request after the first. It may be nil.
	Arrived func()
	// Prompts is shown the requests. It may be nil.
	Prompts PromptWatcher
	// Replay allows a request without any response to be retried on a second pod.
	Replay bool
}

// NewCalls returns a Calls that reads requests from client.
func NewCalls(client Payload, o CallOptions) *Calls {
	c := &Calls{opts: o, from: client.Open(func() {}), failed: map[string]struct{}{}, slots: Unbounded()}
	c.change.L = &c.mu
	if o.Profile.Cumulative {
		c.untracked.Accumulate()
	}
	return c
}

// Length implements Payload.
func (c *Calls) Length() int64 { return -1 }

// Whole implements Payload.
func (c *Calls) Whole() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.opaque
}

// Pinned reports whether the stream must stay on its pod even when it is idle. It then takes no further [Slots].
func (c *Calls) Pinned() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pinnedLocked()
}

func (c *Calls) pinnedLocked() bool { return c.opaque || c.stateful }

// Owed reports whether the pod has, or may have, an unfinished request.
func (c *Calls) Owed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opaque || slices.ContainsFunc(c.requests, func(t *streamRequest) bool { return t.sent && !t.complete })
}

// Size returns the total size of the unfinished requests in bytes.
func (c *Calls) Size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for _, t := range c.requests {
		n += t.size
	}
	return n
}

// Done waits until reading from the client has stopped. Release the client's body first.
func (c *Calls) Done() {
	c.mu.Lock()
	c.clientErr = cmp.Or(c.clientErr, errDone)
	pumped := c.pumped
	c.change.Broadcast()
	c.mu.Unlock()
	if pumped != nil {
		<-pumped
	}
}

var errDone = errors.New("the stream has ended")

// Hear implements Listener.
func (c *Calls) Hear(p []byte) (h Heard) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pass > 0 {
		n := min(c.pass, len(p))
		c.pass -= n
		h.Out, h.Some = append(h.Out, p[:n]...), true
		p = p[n:]
	}
	c.in = append(c.in, p...)
	for h.Cut == nil && h.End == nil && len(c.in) >= prefix {
		size := int(binary.BigEndian.Uint32(c.in[1:prefix]))
		if c.in[0] != 0 || size > maxPart {
			c.stopTrackingLocked()
			h.Output = true
			n := min(prefix+size, len(c.in))
			h.Out, h.Some, c.pass = append(h.Out, c.in[:n]...), true, prefix+size-n
			c.in = c.in[n:]
			continue
		}
		if len(c.in) < prefix+size {
			break
		}
		frame := c.in[: prefix+size : prefix+size]
		c.in = c.in[prefix+size:]
		c.messageLocked(&h, frame)
	}
	if len(c.in) == 0 {
		c.in = nil // do not retain a burst's buffer for the life of the stream
	}
	c.change.Broadcast()
	return h
}

// messageLocked processes one response message.
func (c *Calls) messageLocked(h *Heard, frame []byte) {
	h.Some = true
	c.heard++
	m := new(inferencepb.ModelStreamInferResponse)
	if err := proto.Unmarshal(frame[prefix:], m); err != nil {
		c.stopTrackingLocked()
		h.Out = append(h.Out, frame...)
		return
	}
	h.Output = h.Output || m.GetErrorMessage() == ""
	if c.acknowledgeLocked(h, m, frame) {
		return
	}
	t := c.requestForLocked(m.GetInferResponse())
	switch {
	case t == nil:
		if c.opaque {
			c.untracked.Tensors(m.GetInferResponse())
			c.ends.hear(m)
			c.finished.Store(c.clientErr == nil)
		}
		if !c.isLateMarkerLocked(m) {
			h.Out = append(h.Out, frame...)
		}
		return
	case t.complete:
		if _, err := t.text.Response(m); err != nil || t.text.Done() {
			c.dropLocked(t)
		}
		return
	}
	out, err := t.text.Response(m)
	if podErr, ok := errors.AsType[*resume.PodError](err); ok {
		encoded := t.appendTo(nil, m, frame)
		if out == nil {
			encoded = t.appendTo(nil, t.text.Terminal(podErr.Text), nil)
		}
		c.failLocked(h, t, podErr, encoded)
		return
	}
	t.responded = true
	switch {
	case out == m:
		h.Out = t.appendTo(h.Out, m, frame)
	case out != nil:
		h.Out = t.appendTo(h.Out, out, nil)
	}
	if stopped := t.text.Stopped(); stopped || t.text.Done() {
		c.finishLocked(h, t)
		if t.complete = stopped && !t.text.Done(); t.complete {
			c.chargeLocked(t, false)
		}
		if t.complete && c.finishedLocked() {
			h.End = io.EOF // end the stream now, since the client needs none of the pod's further output
		}
	}
}

// failLocked handles a pod's error for request t. encoded is the error as the client would receive
// it. If the error is retryable and t is the only unfinished request, t is resumed on another pod.
// Otherwise a retryable request without output is retried once the others finish.
func (c *Calls) failLocked(h *Heard, t *streamRequest, podErr *resume.PodError, encoded []byte) {
	if t.canceled {
		h.Out = append(h.Out, encoded...)
		c.dropLocked(t)
		return
	}
	h.Told++
	// An invalid request fails before any output, so an error after output is the pod's fault.
	h.Sick = h.Sick || t.responded
	alone := !slices.ContainsFunc(c.requests, func(other *streamRequest) bool { return other != t && !other.complete })
	canResume := podErr.Retryable && c.opts.Resume && t.text.Refusal() == ""
	canQueue := c.heard == 1 && c.opts.Replay && engine.SaysFull(podErr.Text)
	if canMove := canResume || canQueue; canMove && alone && !c.opaque {
		h.Cut, t.podError = podErr, encoded
		return
	}
	if podErr.Retryable && !t.responded && !t.begun && c.opts.Replay && !c.opaque {
		// Retry on another pod once the running requests have finished.
		t.sent, t.begun, c.draining = false, true, true
		c.releaseSlotsLocked()
		c.hideMarkerLocked(t)
		return
	}
	h.Out = append(h.Out, encoded...)
	c.dropLocked(t)
	if !t.text.Wished() {
		c.hideMarkerLocked(t)
	}
}

// hideMarkerLocked arranges for the final marker of a failed request, an empty
// last response, to be hidden from the client.
func (c *Calls) hideMarkerLocked(t *streamRequest) {
	if t.text.Done() {
		return
	}
	if len(c.failed) >= maxFailed {
		clear(c.failed)
	}
	c.failed[t.id] = struct{}{}
}

// maxFailed bounds the remembered IDs of failed requests. Few are needed, since an ID is kept only
// until the request's final marker arrives, which is right after its error.
const maxFailed = 64

// isLateMarkerLocked reports whether m is only the final marker of a failed request.
func (c *Calls) isLateMarkerLocked(m *inferencepb.ModelStreamInferResponse) bool {
	r := m.GetInferResponse()
	if _, failed := c.failed[r.GetId()]; !failed || m.GetErrorMessage() != "" || len(r.GetOutputs()) > 0 {
		return false
	}
	delete(c.failed, r.GetId())
	return true
}

// finishLocked ends a request whose response is complete.
func (c *Calls) finishLocked(h *Heard, t *streamRequest) {
	last, err := t.text.Finish()
	switch {
	case err != nil && (c.opaque || t.canceled):
		// This incomplete request cannot be resumed. Drop it without interrupting the stream, whose
		// other requests may still succeed.
		c.dropLocked(t)
		return
	case err != nil:
		h.Cut = err
		return
	}
	for _, m := range last {
		h.Out = t.appendTo(h.Out, m, nil)
	}
	if !t.text.Stopped() || t.text.Done() {
		c.dropLocked(t)
	}
}

// finishedLocked reports whether the client has half-closed and received all responses.
func (c *Calls) finishedLocked() bool {
	return errors.Is(c.clientErr, io.EOF) && !slices.ContainsFunc(c.requests, func(t *streamRequest) bool { return !t.complete })
}

// stopTrackingLocked stops tracking requests, which disables resumption.
func (c *Calls) stopTrackingLocked() { c.opaque = true }

// CallError is a non-OK status with which a pod ended a gRPC stream.
type CallError struct{ Code rpc.Code }

// Error names the status.
func (e *CallError) Error() string { return "the pod ended the stream with " + e.Code.String() }

// Over implements Listener.
func (c *Calls) Over(trailers http.Header) (h Heard) {
	c.mu.Lock()
	defer c.mu.Unlock()
	code, ok := rpc.Answered(trailers)
	if !ok || len(c.in) > 0 || c.pass > 0 {
		h.Cut = resume.ErrCut
		return h
	}
	if code == rpc.Unavailable || code == rpc.Internal {
		h.Cut = &CallError{code}
		return h
	}
	for _, t := range slices.Clone(c.requests) {
		switch {
		case code != rpc.OK || t.complete:
		case !t.sent:
			h.Cut = resume.ErrCut
		default:
			c.finishLocked(&h, t)
		}
		if h.Cut != nil {
			return h
		}
	}
	h.End = io.EOF
	return h
}

// Continue implements Narrator. Either all requests are resumed or none is.
func (c *Calls) Continue(now time.Time) (out []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.opaque {
		return nil, &resume.RefusalError{Reason: resume.ReasonEvent}
	}
	if c.body != nil {
		c.body.closed = true // the old body must not consume requests meant for the next pod
	}
	out = c.dropCanceledLocked()
	for _, t := range slices.Clone(c.requests) {
		if t.complete {
			c.dropLocked(t)
			continue
		}
		if !t.sent {
			continue // this request was never sent to the lost pod
		}
		if c.opts.Replay && !t.responded && !t.begun {
			t.sent, t.begun, t.podError = false, true, nil
			continue
		}
		next, err := t.text.Continue(now)
		switch {
		case errors.Is(err, resume.ErrComplete):
			var h Heard
			c.finishLocked(&h, t) // cannot fail for a complete response
			c.dropLocked(t)
			out = append(out, h.Out...)
			continue
		case err != nil:
			return out, err
		}
		t.frame, t.sent, t.begun, t.podError = appendMessage(nil, next), false, true, nil
	}
	if c.finishedLocked() {
		return out, resume.ErrComplete
	}
	return out, nil
}

// Interrupt implements Narrator. It ends each unfinished request with an error.
func (c *Calls) Interrupt(cause string) (out []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.requests {
		c.chargeLocked(t, false)
		switch {
		case t.complete, c.pass > 0: // if pass > 0, the client has received only part of a message
		case t.podError != nil:
			out = append(out, t.podError...)
		default:
			out = t.appendTo(out, t.text.Terminal(cause), nil)
		}
	}
	c.requests = nil
	return out
}

// Refuse fails the requests that no pod accepted. The stream stays open.
func (c *Calls) Refuse(cause string) (out []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.requests {
		out = t.appendTo(out, t.text.Failed(cause), nil)
		c.chargeLocked(t, false)
	}
	c.requests = nil
	c.change.Broadcast()
	return out
}

// Refusal implements Narrator.
func (c *Calls) Refusal() resume.Reason {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.opaque {
		return resume.ReasonEvent
	}
	for _, t := range c.requests {
		if why := t.text.Refusal(); why != "" && !t.complete && !t.canceled {
			return why
		}
	}
	return ""
}
