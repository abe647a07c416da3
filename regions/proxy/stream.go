package proxy

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// stream is an answer in parts, which the client gets whole, over one pod or, where
// pods are lost, several. It is the body of the answer.
type stream struct {
	answer.Answer
	x      *exchange
	object *answer.Object // the answer, if it is one object
	openai *answer.Events // the answer, if it is a chat or a completion
	calls  *answer.Calls  // the answer, if it is these

	head *attempt      // that has given the head of the answer, if it is one object
	from io.ReadCloser // the present pod's answer
	buf  []byte
	out  []byte // for the client, not yet read
	cut  error  // why the present pod's answer ended before its time; to be seen to
	end  error
	lost error // why the answer ended before its time, and nobody went on
	took bool  // something whole
	idle bool  // it has no pod: all that was asked is answered
	// parted is closed when the pod that was let go then has ended its side.
	parted chan struct{}
	// resumes is how many pods it took until the present one went on.
	resumes int
	// own is the answer that the client gets, with what it was promised of the first
	// pod's trailer.
	own *http.Response
	// What the vigil asks: whether anything was given to the client, and whether what was
	// asked for and answered could go on elsewhere.
	begun, resumable atomic.Bool
}

// newStream opens the request as a stream, if it is one or can be made one.
func (x *exchange) newStream() *stream {
	s := &stream{x: x}
	profile, limits := x.route.Profile, resume.DefaultLimits()
	switch {
	case x.req.Frontend == regions.GRPC:
		if !x.duplex() || profile.Name == "" || profile.Name == resume.OpenAI().Name {
			return nil
		}
		s.calls = answer.NewCalls(x.body, answer.CallOptions{
			Profile: profile, Limits: limits, Keep: int(x.limits.Buffer), Resume: !x.route.NoResume, Replay: !x.route.NoReplay,
			Arrived: func() { x.proxy.opts.Pool.Arrive(x.req.Model) },
		})
		s.Answer = s.calls
	case x.req.Streams && x.req.Frontend == regions.OpenAI && x.in.URL.Path != completionsPath && x.in.URL.Path != chatPath:
		s.Answer = answer.NewRelay(x.in.URL.Path, x.body)
	case x.req.Streams && x.req.Frontend == regions.OpenAI:
		if profile = resume.OpenAI(); x.in.URL.Path == chatPath {
			profile = resume.Chat()
		}
		s.openai = answer.NewEventsFrom(profile, limits, x.body, x.body.Content())
		s.Answer = s.openai
	case x.req.Streams:
		if profile.Name == resume.OpenAI().Name {
			profile = resume.Profile{}
		}
		s.Answer = answer.NewEventsFrom(profile, limits, x.body, x.body.Content())
	case x.unary():
		if s.object = answer.NewObjectFrom(profile, limits, x.body.Content()); s.object == nil {
			return nil
		}
		s.Answer = s.object
	default:
		return nil
	}
	return s
}

// adoptStream follows an event stream that the request did not announce, so that
// it too ends with an error event if it is cut.
func (x *exchange) adoptStream(res *http.Response) {
	decodeResponse(res)
	s := &stream{Answer: answer.NewRelay(x.in.URL.Path, x.body), x: x, from: res.Body, buf: make([]byte, readSize), own: new(http.Response)}
	res.Body, res.ContentLength = s, -1
	res.Header.Del("Content-Length")
}

// readSize is enough for a burst of events.
const readSize = 4 << 10

// duplex reports that the request goes on while it is answered.
func (x *exchange) duplex() bool { return x.req.Frontend == regions.GRPC && x.req.Streams }

// takes reports that an answer is one in parts.
func (s *stream) takes(res *http.Response) bool {
	if s.calls != nil {
		// A status alone is an answer of its own, but for the good end of a stream that
		// others have begun.
		code, answered := rpc.Answered(res.Header)
		return res.StatusCode == http.StatusOK && (!answered || s.own != nil && code == rpc.OK)
	}
	return isEventStream(res)
}

// open takes a pod's answer over, waits for its first part and gives the answer for
// the client. It is an error if the pod's answer ends before. Comments before the first
// part are for nobody.
func (s *stream) open(res *http.Response) (*http.Response, error) {
	s.x.current.events.Store(true)
	decodeResponse(res)
	s.noteEngine()
	s.from, s.cut = res.Body, nil
	if s.buf == nil {
		s.buf = make([]byte, readSize)
	}
	for s.took = false; !s.took && s.end == nil && s.cut == nil; {
		s.step()
	}
	if !s.took && s.cut != nil && !s.tellable() {
		return nil, s.cut
	}
	s.begun.Store(true)
	// A copy, lest the transport put the pod's trailers over ours.
	own := *res
	own.Body, own.Trailer = s, nil
	if own.ContentLength >= 0 { // of the pod's events, not of the client's
		own.Header, own.ContentLength = res.Header.Clone(), -1
		own.Header.Del("Content-Length")
	}
	if s.own == nil {
		s.own = &own
		if s.calls == nil { // calls have trailers without announcing them
			own.Trailer = maps.Clone(res.Trailer)
			if s.Refusal() == "" {
				if own.Trailer == nil {
					own.Trailer = http.Header{}
				}
				own.Trailer[ResumedHeader] = nil
			}
		}
	}
	return &own, nil
}

// tellable reports that an answer which begins with the end is one all the same: it goes
// on elsewhere from there, or it is not to be asked for again, so that the client gets
// what the pod says.
func (s *stream) tellable() bool {
	_, told := errors.AsType[*resume.PodError](s.cut)
	return told && (s.movable(s.x.current) || !s.x.current.repeatable)
}

// Read gives what comes next for the client.
func (s *stream) Read(p []byte) (int, error) {
	for len(s.out) == 0 {
		switch {
		case s.cut != nil:
			s.goOn()
		case s.end != nil:
			s.trail()
			return 0, s.end
		case s.rests():
			s.wake()
		default:
			s.step()
		}
	}
	n := copy(p, s.out)
	s.out = s.out[n:]
	return n, nil
}

// trail ends the answer with the pod's trailer, as far as it was announced, and ours.
func (s *stream) trail() {
	if s.parted != nil {
		<-s.parted // with its trailer
	}
	last := s.x.current
	if s.calls != nil {
		s.own.Trailer = last.callTrailer(s.lost)
	} else {
		for name, v := range last.trailer() {
			if _, announced := s.own.Trailer[name]; announced && name != ResumedHeader {
				s.own.Trailer[name] = v
			}
		}
	}
	if _, announced := s.own.Trailer[ResumedHeader]; !announced && s.calls == nil {
		return
	}
	if n := s.resumed(); n > 0 {
		s.own.Trailer.Set(ResumedHeader, strconv.Itoa(n))
	}
}

// resumed is how often the answer went on at another pod, here and in the region that
// gave it.
func (s *stream) resumed() int {
	a := s.x.current
	if a.place.Pod != nil {
		return s.resumes
	}
	there, _ := strconv.Atoi(a.trailer().Get(ResumedHeader))
	return s.resumes + max(0, there)
}

// Close stops the present pod's answer.
func (s *stream) Close() error { return s.from.Close() }

// step reads once from the present pod.
func (s *stream) step() {
	n, err := s.from.Read(s.buf)
	h := s.Hear(s.buf[:n])
	switch {
	case h.Cut != nil || h.End != nil || err == nil:
	case errors.Is(err, io.EOF):
		h = h.Then(s.Over(s.x.current.trailers()))
	case s.complete():
		h.End = io.EOF
	default:
		h.Cut = err
	}
	a := s.x.current
	if h.Output {
		a.firstToken()
	}
	a.sick, a.erred = a.sick || h.Sick, a.erred || h.Told > 0
	s.x.proxy.metrics.told(s.x.req.Model, h.Told)
	s.took = s.took || h.Some
	s.out, s.cut, s.end = h.Out, h.Cut, h.End
	if errors.Is(h.End, io.EOF) {
		a.bodyErr = io.EOF // though the pod may not know
	}
	s.resumable.Store(!s.x.route.NoResume && s.Refusal() == "")
}

// complete reports whether the client has the last event, after which a broken
// connection is no interruption.
func (s *stream) complete() bool {
	c, ok := s.Answer.(interface{ Complete() bool })
	return ok && c.Complete()
}

// The OpenAI paths whose streams can be resumed.
const (
	completionsPath = "/v1/completions"
	chatPath        = "/v1/chat/completions"
)

// The two ways to ask a pod for text. Triton does not notice that the client of a
// generate has left, and works on to the end; with generate_stream it does.
const (
	generatePath       = "/generate"
	generateStreamPath = "/generate_stream"
)

// generates reports that the request is one of these two.
func (x *exchange) generates() bool {
	return x.unary() || x.req.Replayable && strings.HasSuffix(x.in.URL.Path, generateStreamPath)
}

// unary reports that the request asks for text in one piece.
func (x *exchange) unary() bool {
	return x.req.Replayable && strings.HasSuffix(x.in.URL.Path, generatePath)
}
