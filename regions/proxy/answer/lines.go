package answer

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// lines relays a stream of Ollama's own API, which has one JSON object a line. It holds a line until it is complete,
// so that an error or a keep-alive never lands inside one.
type lines struct {
	Payload
	line    []byte // the start of the next line
	partial bool   // an oversized line is being relayed in pieces
	begun   bool   // the client has output
	ended   bool   // the client has the final object, or an error
	failed  bool   // it has an error
	meter   meter.Meter
}

// Open implements Payload.
func (l *lines) Open(onProgress func()) io.ReadCloser {
	*l = lines{Payload: l.Payload}
	return l.Payload.Open(onProgress)
}

// Hear implements Listener.
func (l *lines) Hear(p []byte) (h Heard) {
	for piece := range bytes.Lines(p) {
		endsLine := piece[len(piece)-1] == '\n'
		if l.partial {
			l.passPiece(&h, piece, endsLine)
			continue
		}
		if len(l.line) == 0 {
			piece = bytes.TrimLeft(piece, " ") // another proxy's keep-alives
		}
		l.line = append(l.line, piece...)
		switch {
		case endsLine:
			l.passLine(&h)
		case len(l.line) > maxPart:
			l.meter.Document(nil)
			l.passPiece(&h, l.line, false)
			l.line = nil
		}
		if h.Cut != nil {
			break
		}
	}
	return h
}

// passPiece relays part of an oversized line. Only the final one has counts.
func (l *lines) passPiece(h *Heard, piece []byte, last bool) {
	l.meter.Scan(piece)
	l.partial = !last
	l.ended = last && l.meter.Reported().Output > 0
	l.pass(h, piece)
}

// passLine relays the complete line, unless it is an error that another pod can still make up for.
func (l *lines) passLine(h *Heard) {
	line := l.line
	l.line = line[:0]
	var object struct {
		Done  bool   `json:"done"`
		Error string `json:"error"`
	}
	if !bytes.Contains(line, []byte(`"done":false`)) || bytes.Contains(line, []byte(`"done":true`)) {
		_ = json.Unmarshal(line, &object) // a line that is not JSON ends nothing
	}
	l.meter.Event(meter.TextSize(line))
	switch {
	case object.Error != "" && !l.begun:
		h.Told++
		h.Cut = &resume.PodError{Text: object.Error, Code: http.StatusInternalServerError, JSON: string(line)}
		return
	case object.Error != "":
		h.Told++
		l.ended, l.failed = true, true
	case object.Done:
		l.meter.Document(line)
		l.ended = true
	}
	l.pass(h, line)
}

func (l *lines) pass(h *Heard, out []byte) {
	l.begun = true
	h.Some, h.Output = true, true
	h.Out = append(h.Out, out...)
}

// Over implements Listener.
func (l *lines) Over(http.Header) (h Heard) {
	if json.Valid(l.line) { // it lacks only its newline
		l.passLine(&h)
	}
	if l.ended {
		h.End = io.EOF
	} else if h.Cut == nil {
		h.Cut = resume.ErrCut
	}
	return h
}

// Complete reports whether the last line has been relayed.
func (l *lines) Complete() bool { return l.ended }

// Continue implements Narrator.
func (l *lines) Continue(time.Time) ([]byte, error) {
	if l.ended {
		return nil, resume.ErrComplete
	}
	return nil, &resume.RefusalError{Reason: l.Refusal()}
}

// Refusal implements Narrator.
func (l *lines) Refusal() resume.Reason { return resume.ReasonOff }

// Interrupt implements Narrator.
func (l *lines) Interrupt(cause string) (out []byte) {
	if l.partial {
		out = []byte("\n")
	}
	object, _ := json.Marshal(map[string]string{"error": cause}) // strings always marshal
	return append(append(out, object...), '\n')
}

// Usage returns the tokens of the response so far. Input is 0 until the final line.
func (l *lines) Usage() usage.Tokens { return l.meter.Tokens() }

// OutputEvents implements [Answer].
func (l *lines) OutputEvents() int { return l.meter.Events() }
