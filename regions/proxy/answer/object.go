package answer

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// Object is an [Answer] that assembles a pod's events into one JSON object. It emits nothing;
// call Result at the end.
type Object struct {
	gather   *resume.Gathering
	request  outline
	body     []byte
	split    *sse.Splitter
	podError *resume.PodError // error that ended the response
	started  bool             // output has been received
}

// NewObject returns the Answer for a non-streaming request, or nil if its response cannot be
// assembled from events. content must stay readable.
func NewObject(p resume.Profile, l resume.Limits, content *io.SectionReader) *Object {
	request := newOutline(content)
	gather, _ := resume.Gather(p, l, request.text)
	if gather == nil {
		return nil
	}
	return &Object{gather: gather, body: gather.Body(), split: sse.NewSplitter(maxPart), request: request}
}

// Open implements Payload.
func (o *Object) Open(func()) io.ReadCloser {
	o.split, o.podError = sse.NewSplitter(maxPart), nil
	body, _ := o.request.expand(o.body)
	return io.NopCloser(body)
}

// Length implements Payload.
func (o *Object) Length() int64 {
	_, size := o.request.expand(o.body)
	return size
}

// Whole implements Payload.
func (o *Object) Whole() bool { return true }

// Hear implements Listener.
func (o *Object) Hear(p []byte) Heard {
	var h Heard
	o.split.Feed(p)
	for {
		event, tooLong := o.split.Next()
		if tooLong != nil {
			h.End = tooLong
			return h
		}
		if event == nil {
			return h
		}
		err := o.gather.Event(event)
		switch podErr, ok := errors.AsType[*resume.PodError](err); {
		case ok:
			// An invalid request fails before any output, so an error after output is the pod's
			// fault.
			o.podError, h.Sick, h.Told = podErr, o.started, 1
			if h.End = io.EOF; podErr.Retryable {
				h.Cut, h.End = podErr, nil
			}
			h.Some = !podErr.Retryable
			return h
		case err != nil:
			h.End = err
			return h
		}
		o.started, h.Some = true, true
		h.Output = h.Output || !sse.Parse(event).Silent
		if o.gather.Stopped() {
			return o.finish(h)
		}
	}
}

// Over implements Listener.
func (o *Object) Over(http.Header) Heard { return o.finish(Heard{}) }

func (o *Object) finish(h Heard) Heard {
	h.Cut = o.gather.Finish()
	if h.Cut == nil {
		h.End = io.EOF
	}
	return h
}

// Continue implements Narrator.
func (o *Object) Continue(now time.Time) ([]byte, error) {
	body, err := o.gather.Continue(now)
	if errors.Is(err, resume.ErrComplete) {
		_ = o.gather.Finish() // cannot fail for a complete response
	}
	if err == nil {
		o.body = body
	}
	return nil, err
}

// Interrupt implements Narrator. It returns nil, since nothing has been sent to the client.
func (o *Object) Interrupt(string) []byte { return nil }

// Refusal implements Narrator.
func (o *Object) Refusal() resume.Reason { return o.gather.Refusal() }

// Failure returns the status and body for the pod error that ended the response, or false if
// there was none. status is the pod's HTTP status.
func (o *Object) Failure(status int) (int, []byte, bool) {
	if o.podError == nil {
		return 0, nil, false
	}
	status, body := o.gather.Failed(status, o.podError)
	return status, body, true
}

// OpenResult returns the status and body of a complete response. It does not load the prompt into memory.
func (o *Object) OpenResult() (status int, body io.Reader, size int64) {
	status, text := o.gather.Answer()
	body, size = o.request.expand(text)
	return status, body, size
}
