// Package tally follows which requests on a ModelStreamInfer stream are outstanding. It reads only the start of each
// message, so it works for any model and for tensors of any size.
//
// A decoupled model sends any number of responses to a request, and Triton marks their end reliably only if the request
// asks for that. The tally asks on the client's behalf, and hides the empty responses that result.
package tally

import (
	"bufio"
	"io"
	"slices"
	"sync"
)

// maxOutstanding bounds the memory of a stream whose server does not respond. Further requests pass uncounted.
const maxOutstanding = 1 << 14

// Request describes a request that is about to be sent.
type Request struct {
	Size int // in bytes
	// Urgent means that other requests may be unable to end until this one, or one behind it, has been sent: it is a
	// cancellation, or the stream carries sequences.
	Urgent bool
}

// Response describes one response to a request.
type Response struct {
	Size         int
	Failed, Last bool
}

// Begin is called before a request is sent, and may block. The function that it returns is called for each response.
type Begin func(Request) (func(Response), error)

// Tally is the state of one stream to one server. Its two directions may be read concurrently.
type Tally struct {
	begin     Begin
	sequences bool // a request has been part of a sequence

	mu          sync.Mutex
	outstanding []outstanding // in the order of sending
	decoupled   bool          // a response has announced another
}

type outstanding struct {
	requestHead
	hear func(Response)
}

// New returns the tally of a new stream.
func New(begin Begin) *Tally { return &Tally{begin: begin} }

// Requests returns the messages to send to the server.
func (t *Tally) Requests(client io.ReadCloser) io.ReadCloser {
	return &editor{Closer: client, from: bufio.NewReaderSize(client, requestHeadSize), edit: t.send, editBlocks: true}
}

// Responses returns the messages to send to the client.
func (t *Tally) Responses(server io.ReadCloser) io.ReadCloser {
	return &editor{Closer: server, from: bufio.NewReaderSize(server, responseHeadSize), edit: t.receive}
}

func (t *Tally) send(m message) (change, error) {
	head := parseRequest(m)
	t.sequences = t.sequences || head.inSequence
	t.mu.Lock()
	full := len(t.outstanding) >= maxOutstanding
	t.mu.Unlock()
	if full {
		return change{}, nil
	}
	hear, err := t.begin(Request{Size: m.size, Urgent: t.sequences || head.cancels})
	if err != nil {
		return change{}, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.outstanding = append(t.outstanding, outstanding{head, hear})
	if head.marker == markerAdded {
		return change{suffix: askForMarker}, nil
	}
	return change{}, nil
}

func (t *Tally) receive(m message) (change, error) {
	head := parseResponse(m)
	t.mu.Lock()
	defer t.mu.Unlock()
	if head.final == unflagged && !head.failed {
		// A server that flags nothing need not respond to every request, so none is known to be outstanding.
		for _, r := range t.outstanding {
			r.hear(Response{Size: m.size, Last: true})
		}
		t.outstanding = nil
		return change{}, nil
	}
	t.decoupled = t.decoupled || head.final == notFinal
	i := slices.IndexFunc(t.outstanding, func(r outstanding) bool { return r.id == head.id })
	if i < 0 && head.id == noID && len(t.outstanding) > 0 {
		i = 0
	}
	if i < 0 {
		return change{}, nil
	}
	r := t.outstanding[i]
	last := head.final != notFinal || r.marker == markerUnknown // a rejection has no flag
	if last {
		t.outstanding = slices.Delete(t.outstanding, i, i+1)
	}
	r.hear(Response{Size: m.size, Failed: head.failed, Last: last})
	return change{drop: r.marker == markerAdded && t.isMarkerLocked(r.requestHead, head)}, nil
}

// isMarkerLocked tells Triton's marker from a model's own response without outputs, for which the client waits. That one
// always has a version, whereas the marker repeats the request's.
func (t *Tally) isMarkerLocked(request requestHead, response responseHead) bool {
	if !response.empty || response.failed || response.final != final {
		return false
	}
	if request.hasVersion {
		return t.decoupled
	}
	return !response.hasVersion
}
