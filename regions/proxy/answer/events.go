package answer

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/sse"
)

// Events is an answer of server-sent events, which the client gets whole.
type Events struct {
	session  *resume.Session
	opaque   Payload // the client's body, if it is not in memory
	body     []byte  // for the present pod
	split    *sse.Splitter
	own      []byte // the pod's own words on why it ended
	preamble []byte // events that wait for the first output
	torn     bool   // an oversized event is being passed on in pieces
	output   bool   // the current pod has sent model output
	failed   bool   // the client has received an error event
	heard    bool   // there was something of the answer
}

// NewEvents follows the answer to a request that asks for events. Without a body in
// memory it is passed on and not resumed.
func NewEvents(p resume.Profile, l resume.Limits, client Payload, body []byte) *Events {
	e := &Events{session: resume.Open(p, l, body), split: sse.NewSplitter(maxPart)}
	if !client.Whole() {
		e.opaque = client
		return e
	}
	e.body = e.session.Body()
	return e
}

// Open implements Payload.
func (e *Events) Open(moved func()) io.ReadCloser {
	e.split, e.own, e.preamble, e.output = sse.NewSplitter(maxPart), nil, nil, false
	if e.opaque != nil {
		return e.opaque.Open(moved)
	}
	return io.NopCloser(bytes.NewReader(e.body))
}

// Length implements Payload.
func (e *Events) Length() int64 {
	if e.opaque != nil {
		return e.opaque.Length()
	}
	return int64(len(e.body))
}

// Whole implements Payload.
func (e *Events) Whole() bool { return e.opaque == nil }

// Hear implements Listener.
func (e *Events) Hear(p []byte) Heard { return e.holdPreamble(e.parse(p)) }

// maxPreamble bounds the bytes that are held before the first output.
const maxPreamble = 16 << 10

// holdPreamble delays events such as the role chunk until there is output. Until
// then the request can still be retried, or fail with an HTTP status.
func (e *Events) holdPreamble(h Heard) Heard {
	if e.heard || h.Some || h.End != nil || len(e.preamble)+len(h.Out) > maxPreamble {
		if e.preamble != nil {
			h.Out, e.preamble = append(e.preamble, h.Out...), nil
		}
		if len(h.Out) > 0 {
			h.Some, e.heard = true, true
		}
		return h
	}
	if !sse.Parse(h.Out).Silent {
		e.preamble = append(e.preamble, h.Out...)
	}
	h.Out = nil
	return h
}

// parse passes the complete events in p through the session.
func (e *Events) parse(p []byte) Heard {
	var h Heard
	e.split.Feed(p)
	for h.Cut == nil && h.End == nil {
		event, tooLong := e.split.Next()
		if tooLong != nil {
			event = e.split.Drain()
		}
		if event == nil {
			break
		}
		if tooLong != nil || e.torn {
			e.session.Skip()
			e.torn, h.Some, h.Output = tooLong != nil, true, true
			h.Out = append(h.Out, event...)
			continue
		}
		out, err := e.session.Event(event)
		if told, ok := errors.AsType[*resume.PodError](err); ok {
			h.Sick, h.Told = e.heard, h.Told+1
			if told.Retryable {
				h.Cut, e.own = told, out
				break
			}
			h.Some, e.failed = true, true
		}
		e.output = e.output || err == nil && hasOutput(sse.Parse(event).Data)
		h.Output = h.Output || e.output
		e.heard = e.heard || e.output
		h.Some = h.Some || e.heard
		if h.Out = append(h.Out, out...); e.session.Stopped() {
			return e.finish(h)
		}
	}
	return h
}

// Complete reports whether the client has the stream's last event: the end marker
// or an error.
func (e *Events) Complete() bool { return e.failed || e.session.Done() }

// Over implements Listener.
func (e *Events) Over(http.Header) Heard { return e.holdPreamble(e.finish(Heard{})) }

// finish ends an answer that is complete, or that its pod ended cleanly.
func (e *Events) finish(h Heard) Heard {
	last, err := e.session.Finish()
	if err != nil && !e.failed {
		h.Cut = err
		return h
	}
	h.Out = append(append(h.Out, e.split.Rest()...), last...)
	h.End = io.EOF
	return h
}

// Continue implements Narrator.
func (e *Events) Continue(now time.Time) ([]byte, error) {
	body, err := e.session.Continue(now)
	if errors.Is(err, resume.ErrComplete) {
		last, _ := e.session.Finish() // nothing is missing, so that it does not fail
		return last, err
	}
	if err == nil {
		e.body = body
	}
	return nil, err
}

// Interrupt implements Narrator.
func (e *Events) Interrupt(cause string) (out []byte) {
	if e.torn {
		out = []byte("\n\n") // half an event may have gone out
	}
	if len(e.own) > 0 {
		return append(out, e.own...)
	}
	return append(out, e.session.Terminal(cause)...)
}

// Refusal implements Narrator.
func (e *Events) Refusal() resume.Reason { return e.session.Refusal() }
