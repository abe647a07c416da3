package answer

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
)

// streamRequest is one request on a gRPC stream.
type streamRequest struct {
	id        string // ID sent to the pod
	clientID  string // ID chosen by the client
	text      *resume.Inference
	frame     []byte // encoded request for the current pod
	number    int    // position among the stream's messages, from 0
	size      int    // size of the original request in bytes
	sent      bool   // sent to the current pod
	begun     bool   // sent to an earlier pod
	responded bool   // a response has arrived
	charged   bool   // its tokens were added to those of the stream
	podError  []byte // the pod's error, encoded for the client
	// complete means that the client's response is complete although the pod is still generating.
	complete bool
	optional tensors.Counts // see optionalCounts

	target   *streamRequest // the request that this one cancels
	canceled bool           // set on a cancellation and on its target
}

// Slots supplies a pod's slots for a stream's concurrent requests after the first.
type Slots struct {
	// Take claims a slot and reports whether one was free. Give releases one.
	Take func() bool
	Give func()
}

// Unbounded returns unlimited Slots, for a destination that enforces its own limit.
func Unbounded() Slots { return Slots{Take: func() bool { return true }, Give: func() {}} }

// Hold makes the stream claim its slots from s, which belongs to the next pod.
// The previous pod's slots were released with its lease.
func (c *Calls) Hold(s Slots) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slots, c.held = s, 0
}

// appendTo appends a response with the client's request ID. frame is its original encoding, or
// nil if m was modified.
func (t *streamRequest) appendTo(b []byte, m *inferencepb.ModelStreamInferResponse, frame []byte) []byte {
	if r := m.GetInferResponse(); r != nil && t.id != t.clientID {
		r.Id, frame = t.clientID, nil
	}
	if frame != nil {
		return append(b, frame...)
	}
	return appendMessage(b, m)
}

// requestForLocked returns the request that a response belongs to, or nil. A response without an ID
// matches only if exactly one request is running.
func (c *Calls) requestForLocked(r *inferencepb.ModelInferResponse) *streamRequest {
	var only *streamRequest
	sent := 0
	for _, t := range c.requests {
		switch {
		case !t.sent, t.target != nil:
			continue
		case r != nil && t.id == r.GetId():
			return t
		}
		only = t
		sent++
	}
	if sent == 1 && r.GetId() == "" && !c.opaque {
		return only
	}
	return nil
}

// dropLocked removes a request and releases its slot.
func (c *Calls) dropLocked(t *streamRequest) {
	c.chargeLocked(t, t.canceled && t.sent)
	c.requests = slices.DeleteFunc(c.requests, func(other *streamRequest) bool { return other == t })
	c.releaseSlotsLocked()
}

// releaseSlotsLocked releases the slots that running requests no longer need.
func (c *Calls) releaseSlotsLocked() {
	for c.held > max(0, c.runningLocked()-1) {
		c.held--
		c.slots.Give()
	}
}

// runningLocked returns the number of requests on the current pod.
func (c *Calls) runningLocked() int {
	n := 0
	for _, t := range c.requests {
		if t.sent && t.target == nil {
			n++
		}
	}
	return n
}

// prefix is the length of a gRPC message header: a compression flag and a four-byte length.
const prefix = 5

func appendMessage(b []byte, m proto.Message) []byte {
	at := len(b)
	b, err := proto.MarshalOptions{}.MarshalAppend(append(b, 0, 0, 0, 0, 0), m)
	if err != nil {
		panic(fmt.Sprintf("failed to re-encode a decoded message: %v", err)) // invalid UTF-8 never reaches a string field
	}
	binary.BigEndian.PutUint32(b[at+1:], uint32(len(b)-at-prefix))
	return b
}
