package answer

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// TensorRT-LLM cancels a request when it receives a second one with the same ID and the input
// "stop". Such a cancellation keeps its target's ID, takes no slot, and overtakes requests that are
// waiting for a slot.

// maxReadAhead is the number of requests waiting for a slot at which reading from the client
// pauses. It thus limits how many waiting requests a cancellation can overtake.
const maxReadAhead = 64

// targetLocked returns the request that m cancels, or nil.
func (c *Calls) targetLocked(m *inferencepb.ModelInferRequest) *streamRequest {
	if !resume.IsCancellation(m) {
		return nil
	}
	for _, t := range slices.Backward(c.requests) {
		if t.clientID == m.GetId() && t.target == nil {
			return t
		}
	}
	return nil
}

// readsAheadLocked reports whether to keep reading from the client while requests wait for a slot,
// because a cancellation may follow them.
func (c *Calls) readsAheadLocked() bool {
	running := c.runningLocked()
	return c.opts.Profile.CancelsByRequest() && !c.opaque && running > 0 && len(c.requests)-running < maxReadAhead
}

// nextCancellationLocked returns a cancellation that can be sent now, or nil.
func (c *Calls) nextCancellationLocked() []byte {
	for _, t := range c.requests {
		if !t.sent && t.target != nil && t.target.sent {
			t.sent = true
			return t.frame
		}
	}
	return nil
}

// acknowledgeLocked reports whether m is the response to a cancellation, and if so relays it. Such
// a response is empty or an error, but does not count against the pod.
func (c *Calls) acknowledgeLocked(h *Heard, m *inferencepb.ModelStreamInferResponse, frame []byte) bool {
	r := m.GetInferResponse()
	i := slices.IndexFunc(c.requests, func(t *streamRequest) bool {
		return t.sent && t.target != nil && (t.id == r.GetId() || r.GetId() == "")
	})
	if i < 0 || m.GetErrorMessage() == "" && len(r.GetOutputs()) > 0 {
		return false
	}
	t := c.requests[i]
	if out, _ := t.text.Response(m); out != nil { // an error is a normal response here, so it is ignored
		h.Out = t.appendTo(h.Out, m, frame)
	}
	c.dropLocked(t)
	if !t.target.text.Streams() { // a canceled non-streaming request gets no response
		c.dropLocked(t.target)
	}
	return true
}

// dropCanceledLocked ends the canceled requests of a lost pod and their cancellations.
func (c *Calls) dropCanceledLocked() (out []byte) {
	for _, t := range slices.Clone(c.requests) {
		if t.canceled && !t.complete {
			out = t.appendTo(out, t.text.Failed("the request was canceled by the client"), nil)
			c.dropLocked(t)
		}
	}
	return out
}
