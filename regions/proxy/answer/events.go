package answer

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/keepalive"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// Events is an [Answer] that relays complete server-sent events.
type Events struct {
	// IsFromPod reports whether the events come from a pod, whose server errors interrupt the output. Another region has
	// already tried to resume a stream that it ends with such an error. It may be nil.
	IsFromPod func() bool

	session    *resume.Session
	blocks     bool    // the stream is of the Messages or Responses API, whose preamble the session withholds
	steady     bool    // the client is receiving the current pod's output, and the next byte begins an event
	opaque     Payload // the client's body, if it is sent unchanged
	request    outline
	body       []byte // request for the current pod
	asking     []byte // body with the option that asks for token counts; nil if it is not added
	hidesNull  bool   // "usage": null is removed from events
	addsZeros  bool   // counts of 0 are added to the events of a completion
	last       lastChunk
	split      *sse.Splitter
	errorEvent []byte // the pod's error event
	mayRecur   bool   // the request may have caused that error, so it is kept until another pod has continued the output
	preamble   []byte // events that wait for the first output
	spare      []byte // output buffer to use again
	torn       bool   // an oversized event is being passed on in pieces
	output     bool   // the current pod has sent model output
	failed     bool   // the client has received an error event
	started    bool   // the client has output
}

// NewEvents returns the Answer for a streaming request. It reads a body of any size from content, which must stay readable,
// and is nil if the body has not been fully received. Unless the body is whole and can be parsed, the client's payload
// is sent unchanged.
func NewEvents(p resume.Profile, l resume.Limits, client Payload, content *io.SectionReader) *Events {
	var request outline
	if content != nil {
		request = newOutline(content)
	}
	e := &Events{session: resume.Open(p, l, request.text), split: sse.NewSplitter(maxPart), request: request}
	e.blocks = p == resume.Messages() || p == resume.Responses()
	isWhole := client.Whole()
	if isWhole {
		e.body = e.session.Body()
	}
	if !isWhole || request.text == nil {
		e.opaque = client
	}
	return e
}

// ServedBy records what the current pod's engine supports; see
// [resume.Session.ServedBy].
func (e *Events) ServedBy(engine resume.Support) { e.session.ServedBy(engine) }

// HoldCalls withholds tool calls until the response is complete; see [resume.Session.HoldCalls].
func (e *Events) HoldCalls() { e.session.HoldCalls() }

// Probing reports whether the payload is a token-counting probe, whose response is not for the
// client. See [resume.Session.Probing].
func (e *Events) Probing() bool { return e.session.Probing() }

// TakeOver makes the payload the first probe if the request asks for that; see [resume.Session.TakeOver].
func (e *Events) TakeOver() {
	if body := e.session.TakeOver(); body != nil {
		e.body = body
	}
}

// Measurement returns the result of those probes; see [resume.Session.Measurement].
func (e *Events) Measurement() string { return e.session.Measurement() }

// Advance prepares the next payload after a probe has finished.
func (e *Events) Advance() (err error) {
	e.body, err = e.session.Advance()
	return err
}

// Open implements Payload.
func (e *Events) Open(onProgress func()) io.ReadCloser {
	if !e.mayRecur {
		e.errorEvent = nil
	}
	e.split, e.preamble, e.output, e.steady = sse.NewSplitter(maxPart), nil, false, false
	e.session.Reset()
	if e.opaque != nil {
		return e.opaque.Open(onProgress)
	}
	body, _ := e.request.expand(e.payload())
	return io.NopCloser(body)
}

// Length implements Payload.
func (e *Events) Length() int64 {
	if e.opaque != nil {
		return e.opaque.Length()
	}
	_, size := e.request.expand(e.payload())
	return size
}

// Whole implements Payload.
func (e *Events) Whole() bool { return e.opaque == nil || e.opaque.Whole() }

// Hear implements Listener.
func (e *Events) Hear(p []byte) Heard {
	out, rest := e.Repeat(p)
	h := Heard{Out: out, Some: len(out) > 0, Output: len(out) > 0}
	if len(rest) > 0 {
		if h = e.parse(h, rest); cap(h.Out) <= maxSpare {
			e.spare = h.Out
		}
		e.steady = e.output && e.started && !e.torn && len(e.split.Rest()) == 0
	}
	return e.holdPreamble(h)
}

// Repeat is a shortcut for Hear. It handles the leading events of p that only add text to a response
// under way (see [resume.Session.Repeat]), and returns their output and the rest of p.
func (e *Events) Repeat(p []byte) (out, rest []byte) {
	for out = e.spare[:0]; e.steady && len(p) > 0; {
		event, n := e.session.Repeat(p, out[len(out):])
		if n == 0 {
			break
		}
		if len(out) == 0 && n == len(p) && &event[0] == &p[0] && !e.hidesNull && !e.addsZeros {
			return event, nil // one unchanged event needs no copy
		}
		if out, p = e.appendEvent(roomForBurst(out, p), event), p[n:]; cap(out) <= maxSpare {
			e.spare = out
		}
	}
	return out, p
}

// maxSpare is the size of the largest output buffer that is kept for the next call of Hear.
const maxSpare = 1 << 10

// roomForBurst grows out once for the events in p, if they are too many for the spare buffer.
func roomForBurst(out, p []byte) []byte {
	if len(p) <= maxSpare {
		return out
	}
	return slices.Grow(out, len(p))
}

// maxPreamble bounds the bytes that are held before the first output.
const maxPreamble = 16 << 10

// holdPreamble delays events such as the role chunk until there is output. Until
// then the request can still be retried, or fail with an HTTP status.
func (e *Events) holdPreamble(h Heard) Heard {
	if e.Probing() {
		h.Out, e.torn = nil, false
		return h
	}
	if e.started || h.Some || h.End != nil || len(e.preamble)+len(h.Out) > maxPreamble {
		if e.preamble != nil {
			h.Out, e.preamble = append(e.preamble, h.Out...), nil
		}
		if len(h.Out) > 0 {
			h.Some, e.started = true, true
		}
		return h
	}
	if !sse.Parse(h.Out).Silent {
		e.preamble = append(e.preamble, h.Out...)
	}
	h.Out = nil
	return h
}

// parse passes the complete events in p through the session, and adds the result to h.
func (e *Events) parse(h Heard, p []byte) Heard {
	e.split.Feed(p)
	h.Out = roomForBurst(h.Out, p)
	for h.Cut == nil && h.End == nil {
		event, tooLong := e.split.Next()
		if tooLong != nil {
			event = e.split.Drain()
		}
		if event == nil {
			break
		}
		if !e.torn {
			event = keepalive.Trim(event)
		}
		if tooLong != nil || e.torn {
			h = e.hearPiece(h, event, tooLong == nil)
		} else if out, ok := e.repeatEvent(event); ok {
			h.Out, h.Some, h.Output = e.appendEvent(h.Out, out), true, true
		} else {
			h = e.hearEvent(h, event)
		}
	}
	return h
}

// repeatEvent is like Repeat for an event that has arrived together with a parsed one. Parsing it too would make the
// session believe that no two events are alike, and give up the shortcut for the rest of the stream.
func (e *Events) repeatEvent(event []byte) (out []byte, ok bool) {
	if !e.output || !e.started {
		return nil, false
	}
	out, n := e.session.Repeat(event, nil)
	return out, n > 0
}

// hearPiece adds part of an oversized event to h.
func (e *Events) hearPiece(h Heard, piece []byte, last bool) Heard {
	out, err := e.session.Piece(piece, !e.torn, last)
	if h.Some = true; err != nil {
		h.Cut = err
		return h
	}
	e.torn, h.Output, h.Out = !last, true, slices.Concat(h.Out, e.last.release(), out)
	return h
}

// hearEvent adds a complete event to h.
func (e *Events) hearEvent(h Heard, event []byte) Heard {
	if e.failed && isEndMarker(sse.Parse(event).Data) {
		return h
	}
	releases := e.session.Withholds()
	out, err := e.session.Event(event)
	if podErr, ok := errors.AsType[*resume.PodError](err); ok {
		h.Sick, h.Told = e.started, h.Told+1
		if e.interrupts(podErr) {
			if h.Cut = podErr; !e.mayRecur {
				e.errorEvent, e.mayRecur = bytes.Clone(out), e.output && !podErr.Retryable
			}
			return h
		}
		h.Some, e.failed = true, true
	} else if err != nil {
		h.Some, h.Cut = true, err
		return h
	}
	e.output = e.output || err == nil && hasOutput(sse.Parse(event).Data)
	h.Output = h.Output || e.output
	if e.output && !e.Probing() {
		e.errorEvent, e.mayRecur = nil, false
	}
	// While all output is withheld, the request can still be retried.
	shown := e.started || e.output && !e.session.Withholds() || e.blocks && len(out) > 0 && !sse.Parse(out).Silent
	e.started = e.started || shown && !e.Probing()
	h.Some = h.Some || shown
	if releases && e.hidesNull {
		for one := range bytes.SplitAfterSeq(out, []byte("\n\n")) {
			h.Out = e.appendEvent(h.Out, one)
		}
	} else {
		h.Out = e.appendEvent(h.Out, e.last.pass(event, out))
	}
	if e.session.Stopped() {
		return e.finish(h)
	}
	return h
}

// interrupts reports whether another pod may succeed after an error event. Otherwise the error is for the client.
func (e *Events) interrupts(podErr *resume.PodError) bool {
	if !e.output && engine.RefusesRank(podErr.Code, podErr.Text) {
		return true
	}
	return podErr.Retryable || podErr.ByServer() && (!e.output || e.IsFromPod != nil && e.IsFromPod())
}

// Complete reports whether the client has the stream's last event: the end marker
// or an error.
func (e *Events) Complete() bool { return e.failed || e.session.Done() }

// Over implements Listener.
func (e *Events) Over(http.Header) (h Heard) {
	if rest := e.split.Rest(); e.blocks && !e.torn && json.Valid(sse.Parse(rest).Data) {
		// The last event is complete except for its closing blank line.
		if h, e.split = e.hearEvent(h, rest), sse.NewSplitter(maxPart); h.Cut != nil {
			return h
		}
	}
	if e.blocks && !e.started && e.Length() == 0 { // a stored response may have no events left
		return Heard{End: io.EOF}
	}
	return e.holdPreamble(e.finish(h))
}

// finish ends an answer that is complete, or that its pod ended cleanly.
func (e *Events) finish(h Heard) Heard {
	h.Out = append(h.Out, e.last.release()...)
	last, err := e.session.Finish()
	if err != nil && !e.failed {
		if h.Cut = err; e.session.Stopped() {
			// A stop string ended the response, but the client still lacks its token usage. The pod
			// is healthy, but it missed the stop string, so the usage that it reports would be
			// wrong.
			h.Cut = &resume.RefusalError{Reason: resume.ReasonCount}
		}
		return h
	}
	if len(last) == 0 && !e.session.Stopped() {
		last = e.split.Rest()
	}
	if !e.failed || e.blocks { // otherwise only the end marker is left
		h.Out = append(h.Out, last...)
	}
	h.End = io.EOF
	return h
}

// Continue implements Narrator.
func (e *Events) Continue(now time.Time) ([]byte, error) {
	body, err := e.session.Continue(now)
	if errors.Is(err, resume.ErrComplete) {
		last, _ := e.session.Finish() // cannot fail for a complete response
		return append(e.last.release(), last...), err
	}
	if err == nil {
		e.body = body
	}
	return e.last.release(), err
}

// Interrupt implements Narrator.
func (e *Events) Interrupt(cause string) (out []byte) {
	if out = e.last.release(); e.torn {
		out = []byte("\n\n") // terminate a partly sent event
	}
	if len(e.errorEvent) > 0 && !strings.Contains(cause, resumeoffer.HandBack) { // the caller must learn that it is to continue
		return append(out, e.errorEvent...)
	}
	return append(out, e.session.Terminal(cause)...)
}

// Refusal implements Narrator.
func (e *Events) Refusal() resume.Reason { return e.session.Refusal() }
