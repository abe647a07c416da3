package answer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/keepalive"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// relay passes events on unchanged and detects truncated streams.
type relay struct {
	Payload
	audio    bool // the stream is of speech or a transcript, whose formats have a final event
	split    *sse.Splitter
	progress relayProgress
}

// relayProgress describes the current pod's response.
type relayProgress struct {
	begun   bool   // an event has been relayed
	output  bool   // the model has produced something
	expects bool   // the stream's format has a final event
	ended   bool   // the final event was relayed
	failed  bool   // the latest event with data was an error
	partial bool   // an oversized event is being relayed in pieces
	kind    string // type of that event, if its first piece has it
	meter   meter.Meter
}

// NewRelay returns an Answer that relays the events of an OpenAI-compatible server, or the lines of Ollama's own API,
// without ever resuming them.
func NewRelay(path string, request Payload) Answer {
	profile := resume.Messages()
	switch {
	case ollama.Generates(path):
		return &lines{Payload: request}
	case strings.HasPrefix(path+"/", "/v1/responses/"):
		profile = resume.Responses()
	case path != "/v1/messages":
		return &relay{Payload: request, audio: strings.HasPrefix(path, "/v1/audio/"), split: sse.NewSplitter(maxPart)}
	}
	return NewEvents(profile, resume.Limits{}, request, nil)
}

// Open implements Payload.
func (r *relay) Open(onProgress func()) io.ReadCloser {
	r.split, r.progress = sse.NewSplitter(maxPart), relayProgress{}
	return r.Payload.Open(onProgress)
}

// Hear implements Listener.
func (r *relay) Hear(b []byte) (h Heard) {
	p := &r.progress
	r.split.Feed(b)
	for {
		event, tooLong := r.split.Next()
		switch {
		case tooLong != nil:
			if event = r.split.Drain(); !p.partial {
				event = keepalive.Trim(event)
				p.begun, p.partial, p.kind = true, true, sse.PeekType(event)
				p.failed = p.failed && p.ended
				p.output = p.output || !isPreamble(p.kind)
				p.meter.Document(event[max(0, bytes.IndexByte(event, '{')):])
			} else {
				p.meter.Scan(event)
			}
		case event == nil:
			h.Some, h.Output = p.begun && len(h.Out) > 0, p.output
			return h
		case p.partial:
			p.meter.Scan(event)
			p.partial = false
			p.expects = p.expects && p.kind != "" // an event of unknown type may have been the final one
			r.noteType(p.kind)
		default:
			event = keepalive.Trim(event)
			if p.failed && isEndMarker(sse.Parse(event).Data) {
				continue
			}
			if r.inspect(&h, event); h.Cut != nil {
				h.Some, h.Output = p.begun && len(h.Out) > 0, p.output
				return h
			}
		}
		h.Out = append(h.Out, event...)
	}
}

// inspect records a complete event.
func (r *relay) inspect(h *Heard, event []byte) {
	p, parsed := &r.progress, sse.Parse(event)
	data, first := parsed.Data, !p.begun
	if p.begun = p.begun || !parsed.Silent; data == nil {
		return
	}
	var e struct {
		Type  string `json:"type"`
		Error any    `json:"error"`
	}
	_ = json.Unmarshal(data, &e) // events need not be JSON
	kind := cmp.Or(e.Type, sse.PeekType(event))
	r.meterEvent(kind, data)
	if kind == "error" || kind == "response.failed" || e.Error != nil {
		h.Told++
		if podErr := resume.ParsePodError(data); first && podErr != nil && (podErr.ByServer() || engine.RefusesRank(podErr.Code, podErr.Text)) {
			p.begun, h.Cut = false, podErr
			return
		}
		p.failed = p.failed || !p.ended
		p.ended = p.ended || r.audio // a stream of unknown format may continue after an error
		return
	}
	if !r.audio && resume.Aborted(data) {
		h.Cut = resume.ErrCut
		return
	}
	p.output = p.output || hasOutput(data)
	p.failed = p.failed && p.ended
	p.ended = p.ended || isEndMarker(data)
	r.noteType(kind)
}

// noteType records the type of a complete event.
func (r *relay) noteType(kind string) {
	switch kind {
	case "transcript.text.done", "speech.audio.done":
		r.progress.ended = r.progress.ended || r.audio
	case "transcript.text.delta", "speech.audio.delta":
		r.progress.expects = r.audio
	}
}

// Over implements Listener.
func (r *relay) Over(http.Header) (h Heard) {
	rest := r.split.Rest()
	if r.progress.failed && isEndMarker(sse.Parse(rest).Data) {
		rest = nil
	}
	if json.Valid(sse.Parse(rest).Data) { // the last event is complete except for its closing blank line
		r.inspect(&h, rest)
	}
	if h.Cut != nil {
		return h
	}
	if r.progress.expects && !r.progress.ended {
		h.Cut = resume.ErrCut
		return h
	}
	h.Out, h.End = rest, io.EOF
	return h
}

// Complete reports whether the final event has been relayed.
func (r *relay) Complete() bool { return r.progress.ended }

// Continue implements Narrator.
func (r *relay) Continue(time.Time) ([]byte, error) {
	if r.Complete() {
		return nil, resume.ErrComplete
	}
	return nil, &resume.RefusalError{Reason: r.Refusal()}
}

// Refusal implements Narrator.
func (r *relay) Refusal() resume.Reason { return resume.ReasonOff }

// Interrupt implements Narrator. It sends the error event of a chat.
func (r *relay) Interrupt(cause string) (out []byte) {
	if r.progress.partial {
		out = []byte("\n\n")
	}
	return append(out, resume.Open(resume.Chat(), resume.Limits{}, nil).Terminal(cause)...)
}
