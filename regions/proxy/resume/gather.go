package resume

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

// ErrAnswer is returned if the response that a [Gathering] assembles from events exceeds
// Limits.Answer.
var ErrAnswer = errors.New("the response is too large to buffer")

// notOne is the body that Triton sends, with status 200, when a model does not
// produce exactly one response.
const notOne = `{"error":"generate expects model to produce exactly 1 response, ` +
	`use generate stream for model that generates various number of responses"}`

// Gathering serves a generate request through generate_stream, and assembles the events into
// the response that generate would return. The pod then notices a disconnect, and the request
// can be resumed like a stream.
type Gathering struct {
	session *Session
	last    []byte // JSON of the latest event, after rewriting
	text    []byte
	tokens  int
}

// Gather parses a generate request; send its Body to generate_stream. If the response cannot be
// assembled from events, Gather returns nil and the reason, and the request must be forwarded
// unchanged.
func Gather(p Profile, l Limits, body []byte) (*Gathering, Reason) {
	s := open(p, l, true, body)
	switch {
	case s.request.dialect == nil || !s.request.dialect.folds || p.Coupled:
		return nil, ReasonOff
	case s.request.opaque:
		return nil, s.reason
	}
	return &Gathering{session: s}, ""
}

// Body returns the request for the first pod.
func (g *Gathering) Body() []byte { return g.session.Body() }

// Refusal returns why the response cannot be resumed; see [Session.Refusal].
func (g *Gathering) Refusal() Reason { return g.session.Refusal() }

// Stopped reports whether a stop string spanned two pods' output; see
// [Session.Stopped].
func (g *Gathering) Stopped() bool { return g.session.Stopped() }

// Continue returns the body for the next pod; see [Session.Continue].
func (g *Gathering) Continue(now time.Time) ([]byte, error) { return g.session.Continue(now) }

// Event consumes one complete event. Its error is a *PodError or ErrAnswer.
func (g *Gathering) Event(event []byte) error {
	out, err := g.session.Event(event)
	if err != nil {
		return err
	}
	return g.fold(out)
}

// Finish ends the response and returns nil if it is complete; see
// [Session.Finish].
func (g *Gathering) Finish() error {
	out, err := g.session.Finish()
	if err != nil {
		return err
	}
	return g.fold(out)
}

func (g *Gathering) fold(event []byte) error {
	e := sse.Parse(event)
	o, _ := parseObject(e.Data) // read rejects the zero object
	a, ok := g.session.request.dialect.read(o)
	if !ok {
		return nil
	}
	if g.session.request.profile.Cumulative {
		g.text = g.text[:0]
	}
	if len(g.text)+len(a.text) > g.session.limits.Answer || len(e.Data)-len(a.text) > maxFrame {
		return ErrAnswer
	}
	g.text = append(g.text, a.text...)
	g.tokens += max(a.tokens, 0)
	g.last = append(g.last[:0], e.Data...)
	return nil
}

// Answer returns the client's status and body. Call it after Finish succeeds or Continue
// returns ErrComplete.
func (g *Gathering) Answer() (status int, body []byte) {
	r := g.session.request
	o, ok := parseObject(g.last)
	if !ok {
		return http.StatusOK, []byte(notOne)
	}
	text := []byte{'"'}
	if r.whole {
		text = append(text, r.prompt[1:len(r.prompt)-1]...)
	}
	changes := []change{{r.dialect.text, append(appendEscaped(text, string(g.text)), '"')}}
	if o.value(r.dialect.tokens) != nil {
		changes = append(changes, change{r.dialect.tokens, strconv.AppendInt(nil, int64(g.tokens), 10)})
	}
	return http.StatusOK, o.with(changes...)
}

// Failed returns the client's status and body for a pod error. status is the pod's HTTP status,
// which is 200 if the error came mid-stream.
func (g *Gathering) Failed(status int, e *PodError) (int, []byte) {
	if status == http.StatusOK {
		status = e.Status()
	}
	return status, append(appendQuoted([]byte(`{"error":`), e.Text), '}')
}
