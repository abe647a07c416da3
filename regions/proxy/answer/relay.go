package answer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/sse"
)

// relay passes events on unchanged and detects truncated streams.
type relay struct {
	Payload
	api      api
	split    *sse.Splitter
	progress relayProgress
}

// relayProgress describes the current pod's response.
type relayProgress struct {
	begun      bool   // an event has been relayed
	output     bool   // the model has produced something
	expects    bool   // the stream's format has a final event
	ended      bool   // the final event was relayed
	reasonless bool   // the latest message_delta had no stop reason, which is how vLLM ends an aborted message
	partial    bool   // an oversized event is being relayed in pieces
	kind       string // type of that event, if its first piece has it
	sequence   int    // next sequence_number of the Responses API
	meter      meter.Meter
}

type api int

const (
	otherAPI api = iota
	responsesAPI
	messagesAPI
	audioAPI
)

// NewRelay returns an Answer that relays the events of an OpenAI-compatible server, for paths whose
// streams cannot be resumed.
func NewRelay(path string, request Payload) Answer {
	r := &relay{Payload: request, split: sse.NewSplitter(maxPart)}
	switch {
	case strings.HasPrefix(path+"/", "/v1/responses/"):
		r.api = responsesAPI
	case path == "/v1/messages":
		r.api = messagesAPI
	case strings.HasPrefix(path, "/v1/audio/"):
		r.api = audioAPI
	}
	return r
}

// Open implements Payload.
func (r *relay) Open(onProgress func()) io.ReadCloser {
	r.split, r.progress = sse.NewSplitter(maxPart), relayProgress{}
	// Streams of the Responses and Messages APIs end with a final event. The exception is a request
	// without a body: it reads a stored response, which may have no events left.
	r.progress.expects = (r.api == responsesAPI || r.api == messagesAPI) && r.Length() != 0
	return r.Payload.Open(onProgress)
}

var (
	eventName   = regexp.MustCompile(`(?:^|[\r\n])event: ?([\w.]+)[\r\n]`)
	leadingType = regexp.MustCompile(`(?:^|[\r\n])data: ?\{\s*"type"\s*:\s*"([\w.]+)"`)
)

// peekType returns the type that an event declares in its first bytes, or "".
func peekType(event []byte) string {
	for _, re := range []*regexp.Regexp{eventName, leadingType} {
		if m := re.FindSubmatch(event[:min(len(event), 256)]); m != nil {
			return string(m[1])
		}
	}
	return ""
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
				p.begun, p.partial, p.kind = true, true, peekType(event)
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
			p.sequence++
			p.expects = p.expects && p.kind != "" // an event of unknown type may have been the final one
			r.noteType(p.kind)
		default:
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
	e := struct {
		Type     string          `json:"type"`
		Error    any             `json:"error"`
		Sequence int             `json:"sequence_number"`
		Delta    json.RawMessage `json:"delta"`
	}{Sequence: p.sequence}
	_ = json.Unmarshal(data, &e) // events need not be JSON
	p.sequence = e.Sequence + 1
	kind := cmp.Or(e.Type, peekType(event))
	r.meterEvent(kind, data)
	if kind == "error" || kind == "response.failed" || e.Error != nil {
		h.Told++
		if podErr := resume.ParsePodError(data); first && podErr != nil && podErr.ByServer() {
			p.begun, h.Cut = false, podErr
			return
		}
		// An error normally counts as the stream's final event, with two exceptions. In the
		// Messages API it must be named "error", because Anthropic's SDKs raise an exception only
		// for that name. For otherAPI, the stream may continue after an error.
		p.ended = p.ended || r.api != otherAPI && (r.api != messagesAPI || kind == "error")
		return
	}
	if r.api == messagesAPI && kind == "message_delta" {
		p.reasonless = !hasStopReason(e.Delta)
	}
	if kind == "message_stop" && p.reasonless || r.api == otherAPI && resume.Aborted(data) {
		h.Cut = resume.ErrCut
		return
	}
	p.output = p.output || hasOutput(data)
	p.ended = p.ended || string(data) == "[DONE]"
	r.noteType(kind)
}

// hasStopReason reports whether the delta of a message_delta event lacks a null stop reason.
func hasStopReason(delta []byte) bool {
	var fields struct {
		Reason json.RawMessage `json:"stop_reason"`
	}
	_ = json.Unmarshal(delta, &fields) // another format has no stop reason to judge
	return string(fields.Reason) != "null"
}

// noteType records the type of a complete event.
func (r *relay) noteType(kind string) {
	if r.api == otherAPI {
		return
	}
	switch kind {
	case "response.completed", "response.incomplete", "response.failed", "response.cancelled",
		"message_stop", "transcript.text.done", "speech.audio.done":
		r.progress.ended = true
	case "transcript.text.delta", "speech.audio.delta":
		r.progress.expects = true
	default:
		r.progress.expects = r.progress.expects || strings.HasPrefix(kind, "response.")
	}
}

// Over implements Listener.
func (r *relay) Over(http.Header) (h Heard) {
	rest := r.split.Rest()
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

// Interrupt implements Narrator. OpenAI's SDKs raise an exception when event data has an "error"
// field. The Responses API's error event lacks that field, so Interrupt adds it.
func (r *relay) Interrupt(cause string) (out []byte) {
	const code = "stream_interrupted"
	if r.progress.partial {
		out = []byte("\n\n")
	}
	detail := map[string]any{"message": cause, "type": "server_error", "param": nil, "code": code, "resumable": false}
	event := map[string]any{"error": detail}
	switch r.api {
	case messagesAPI:
		out = append(out, "event: error\n"...)
		event["type"], detail["type"] = "error", "api_error"
		delete(detail, "param")
	case responsesAPI:
		out = append(out, "event: error\n"...)
		event = map[string]any{"type": "error", "code": code, "message": cause, "param": nil, "sequence_number": r.progress.sequence, "error": detail}
	case audioAPI, otherAPI:
	}
	data, _ := json.Marshal(event) // cannot fail for these types
	return sse.Append(out, data)
}
