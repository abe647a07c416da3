package proxy

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// stream is the body of a streamed response. It reads from one pod, or from several in turn if
// the response is resumed.
type stream struct {
	answer.Answer
	x      *exchange
	object *answer.Object // same as Answer, if events are assembled into one object
	openai *answer.Events // same as Answer, for a path in generations
	calls  *answer.Calls  // same as Answer, for a gRPC stream

	prompts *streamPrompts // set if calls is

	head     *attempt      // attempt that supplied the headers of an assembled response
	from     io.ReadCloser // current pod's response body
	relaying bool          // the output goes to the client unchanged, so that follow may send it
	buf      []byte
	out      []byte // pending output for the client
	cut      error  // interruption that has yet to be handled
	end      error
	lost     error // interruption that could not be recovered from
	gotEvent bool  // a complete event was received
	idle     bool  // no requests are outstanding and no pod is held
	// measuring means that the current request is a probe for a caller's handover.
	measuring bool
	// podClosed is closed when the released pod has ended its stream.
	podClosed chan struct{}
	// resumes is the number of resumptions up to the current pod.
	resumes int
	// clientRes is the client's response, with the trailers that the first pod announced.
	clientRes *http.Response
	// begun reports whether the client has received output, and resumable whether
	// the response can be resumed. They are atomic because the watchdog reads
	// them.
	begun, resumable atomic.Bool
	// spent means that the response has been resumed as often as is allowed.
	spent atomic.Bool
}

// newStream returns a stream if the request is streamed or can be converted to one, and
// otherwise nil.
func (x *exchange) newStream() *stream {
	if !x.req.Streams && !x.unary() {
		return nil
	}
	s := &stream{x: x}
	profile := x.route.Profile
	limits := resume.DefaultLimits()
	switch {
	case x.req.Frontend == core.GRPC:
		if !x.duplex() || profile.Name == "" || profile.Name == resume.OpenAI().Name {
			x.spreadStream()
			return nil
		}
		s.prompts = &streamPrompts{x: x}
		s.calls = answer.NewCalls(x.body, answer.CallOptions{
			Profile: profile, Limits: limits, Keep: int(x.limits.Buffer), Resume: !x.route.NoResume, Replay: !x.route.NoReplay,
			Arrived: func() { x.countArrival(x.req.Model) }, Prompts: s.prompts,
		})
		s.Answer = s.calls
	case x.req.Streams && x.req.Frontend == core.OpenAI:
		generation, ok := generations[x.in.URL.Path]
		if !ok {
			s.Answer = answer.NewRelay(x.in.URL.Path, x.body)
			break
		}
		s.openai = answer.NewEvents(generation.profile, limits, x.body, x.body.Content())
		s.use(s.openai)
		if x.toolCalls() == wholeCalls {
			s.openai.HoldCalls()
		}
		s.shareUsage()
	case x.req.Streams:
		if profile.Name == resume.OpenAI().Name {
			profile = resume.Profile{}
		}
		s.Answer = answer.NewEvents(profile, limits, x.body, x.body.Content())
	default:
		s.object = answer.NewObject(profile, limits, x.body.Content())
		if s.object == nil {
			return nil
		}
		s.Answer = s.object
	}
	return s
}

// use sets the stream's Answer, which must be of the same type as any earlier one.
func (s *stream) use(a answer.Answer) {
	s.Answer = a
	switch {
	case s.openai != nil:
		s.openai = a.(*answer.Events)
		s.openai.IsFromPod = func() bool { return s.x.current.kind.Local() }
	case s.object != nil:
		s.object = a.(*answer.Object)
	}
}

// fork returns the stream of a copy that runs in the given exchange.
func (s *stream) fork(y *exchange) *stream {
	fork := &stream{x: y, openai: s.openai, object: s.object, clientRes: s.clientRes}
	fork.use(answer.Fork(s.Answer))
	fork.begun.Store(s.begun.Load())
	return fork
}

// takeOver goes on with the response that a fork has begun to read.
func (s *stream) takeOver(fork *stream) {
	s.use(fork.Answer)
	s.from = fork.from
	s.clientRes = fork.clientRes
	s.out = fork.out
	s.cut = fork.cut
	s.end = fork.end
	s.begun.Store(fork.begun.Load())
	s.resumable.Store(fork.resumable.Load())
}

// adoptStream wraps an event stream that the request did not ask for, so that it ends with an error
// event if interrupted, like any other stream.
func (x *exchange) adoptStream(res *http.Response) {
	decodeResponse(res)
	s := &stream{Answer: answer.NewRelay(x.in.URL.Path, x.body), x: x, from: res.Body, clientRes: new(http.Response)}
	res.Body = s
	res.ContentLength = -1
	x.adopted = s
	res.Header.Del("Content-Length")
}

// A stream's read buffer starts with room for a typical event, and grows if a read fills it.
const readSize, maxReadSize = 512, 4 << 10

// duplex reports whether the request is a bidirectional gRPC stream.
func (x *exchange) duplex() bool { return x.req.Frontend == core.GRPC && x.req.Streams }

// accepts reports whether res should be read as a stream.
func (s *stream) accepts(res *http.Response) bool {
	if s.calls != nil {
		// A trailers-only response is relayed as it is, unless it successfully ends a stream that
		// another pod began.
		code, answered := rpc.Answered(res.Header)
		return res.StatusCode == http.StatusOK && (!answered || s.clientRes != nil && code == rpc.OK)
	}
	if s.x.streamsLines() {
		return isLineStream(res)
	}
	return isEventStream(res)
}

// streamsLines reports whether the request asks for a stream of JSON lines.
func (x *exchange) streamsLines() bool { return x.req.Streams && ollama.Generates(x.in.URL.Path) }

// open starts reading res, waits for its first event and returns the response for the client.
// It fails if res ends first. If that event is an error with a server's status code, the result is a response
// with that status.
func (s *stream) open(res *http.Response) (*http.Response, error) {
	s.x.current.reading.Store(readingEvents)
	decodeResponse(res)
	s.noteEngine()
	s.from = res.Body
	s.cut = nil
	s.awaitFirstEvent(res)
	switch podErr, ok := errors.AsType[*resume.PodError](s.cut); {
	case !ok:
	case s.calls != nil && len(s.out) == 0 && engine.SaysFull(podErr.Text):
		s.cut = nil
		return s.x.current.asRefusedCall(res, podErr), nil
	case !s.gotEvent && (podErr.ByServer() || engine.RefusesRank(podErr.Code, podErr.Text)):
		s.cut = nil
		s.out = nil
		return s.x.current.asErrorResponse(res, podErr), nil
	}
	if !s.gotEvent && s.cut != nil && !s.opensWithError() {
		return nil, s.cut
	}
	s.begun.Store(true)
	// Copy the response, so that the transport does not overwrite the proxy's
	// trailers.
	own := *res
	own.Body = s
	own.Trailer = nil
	if own.ContentLength >= 0 { // rewriting events changes the length
		own.Header = res.Header.Clone()
		own.ContentLength = -1
		own.Header.Del("Content-Length")
	}
	if s.clientRes == nil {
		s.clientRes = &own
		if s.calls == nil { // gRPC does not announce trailers
			own.Trailer = maps.Clone(res.Trailer)
			if why := s.Refusal(); why == "" || why == resume.ReasonReasoning { // reasoning is an obstacle only until it ends
				if own.Trailer == nil {
					own.Trailer = http.Header{}
				}
				own.Trailer[ResumedHeader] = nil
			}
		}
	}
	return &own, nil
}

// awaitFirstEvent reads res until it has an event for the client, or ends. Keep-alives may be sent meanwhile.
func (s *stream) awaitFirstEvent(res *http.Response) {
	if s.hasComments() {
		s.x.beat.accept(res)
		defer s.x.beat.accept(nil)
	}
	for s.gotEvent = false; !s.gotEvent && s.end == nil && s.cut == nil; {
		s.step()
	}
}

// hasComments reports whether the client gets server-sent events or JSON lines, among which keep-alives may be sent.
// One that hands a stream over gets none during the probes, because the headers must have their result.
func (s *stream) hasComments() bool {
	return s.calls == nil && s.object == nil && s.x.copyOf == nil && !s.measuring
}

// opensWithError reports whether a stream that begins with a pod error is opened anyway: either it
// can be resumed, or it cannot be retried and the client should see the error.
func (s *stream) opensWithError() bool {
	_, isPodErr := errors.AsType[*resume.PodError](s.cut)
	return isPodErr && (s.movable(s.x.current) || !s.x.current.terms.repeatable)
}

// next returns the next bytes for the client, resuming the stream if necessary. They are valid until the
// following call. After an error event, the stream ends with errIncomplete.
func (s *stream) next() ([]byte, error) {
	for len(s.out) == 0 {
		switch {
		case s.cut != nil:
			s.resumeOrFail()
		case errors.Is(s.end, io.EOF) && s.endsInError():
			return nil, errIncomplete
		case s.end != nil:
			s.setTrailers()
			return nil, s.end
		case s.releaseIfIdle():
			s.routeNextRequest()
		case !s.follow():
			s.step()
		}
	}
	if s.cut == nil && s.end == nil {
		s.releaseIfIdle() // before the client sees its last response, or a quick next request would join this pod
	}
	out := s.out
	s.out = nil
	return out, nil
}

// Read reads the bytes that next returns.
func (s *stream) Read(p []byte) (int, error) {
	out, err := s.next()
	n := copy(p, out)
	s.out = out[n:]
	return n, err
}

// setTrailers sets the pod's announced trailers and the proxy's own.
func (s *stream) setTrailers() {
	if s.podClosed != nil {
		<-s.podClosed // wait for the pod's trailers
	}
	last := s.x.current
	if s.calls != nil {
		s.clientRes.Trailer = last.callTrailer(s.lost)
	} else {
		for name, v := range last.trailer() {
			if _, announced := s.clientRes.Trailer[name]; announced && name != ResumedHeader {
				s.clientRes.Trailer[name] = v
			}
		}
	}
	if _, announced := s.clientRes.Trailer[ResumedHeader]; !announced && s.calls == nil {
		return
	}
	if n := s.resumed(); n > 0 {
		s.clientRes.Trailer.Set(ResumedHeader, strconv.Itoa(n))
	}
}

// resumed returns the number of resumptions, including those in a peer region.
func (s *stream) resumed() int {
	a := s.x.current
	if a.place.Pod != nil {
		return s.resumes
	}
	there, _ := strconv.Atoi(a.trailer().Get(ResumedHeader))
	return s.resumes + max(0, there)
}

// endsInError reports whether the client's last event is an error. A gRPC stream fails by its status instead.
func (s *stream) endsInError() bool { return s.calls == nil && (s.lost != nil || s.Failed()) }

// Close closes the current pod's response.
func (s *stream) Close() error { return s.from.Close() }

// step reads once from the current pod.
func (s *stream) step() {
	if s.buf == nil {
		s.buf = make([]byte, readSize)
	}
	n, err := s.from.Read(s.buf)
	s.hear(s.buf[:n], err)
	if n == len(s.buf) && n < maxReadSize {
		s.buf = make([]byte, maxReadSize)
	}
}

// hear handles the result of a read from the current pod.
func (s *stream) hear(p []byte, err error) {
	h := s.Hear(p)
	switch {
	case h.Cut != nil || h.End != nil || err == nil:
	case errors.Is(err, io.EOF):
		h = h.Then(s.Over(s.x.current.trailers()))
	case s.Complete(), s.Failed(): // a peer breaks the connection after its error event
		h.End = io.EOF
	default:
		h.Cut = err
	}
	a := s.x.current
	if h.Output {
		a.firstToken()
	}
	if h.Told > 0 {
		a.keepStreamError(&h, p)
	}
	if h.Sick {
		a.note(toldSick)
	} else if h.Told > 0 {
		a.note(toldError)
	}
	s.x.proxy.metrics.countInBandErrors(s.x.req.Model, h.Told)
	s.reportProgress()
	s.gotEvent = s.gotEvent || h.Some
	if a.lastRead == onlyComments && s.hasComments() && (!s.gotEvent || len(h.Out) == 0) {
		s.x.beat.ping(p) // pass the pod's keep-alive on
	}
	if len(h.Out) > 0 && s.Complete() {
		s.x.beat.stop() // no event is left that a keep-alive could begin
	}
	s.out = h.Out
	s.cut = h.Cut
	s.end = h.End
	if errors.Is(h.End, io.EOF) {
		a.bodyErr = io.EOF // the response is complete, even if the pod is still generating
	}
	s.resumable.Store(!s.x.route.NoResume && s.Refusal() == "")
	if h.Output && a.departure.Load() == moving && s.movesNow() {
		s.cut = errMoved
	}
}

// Triton's text generation paths. A stream lets the pod notice a disconnect at its next token,
// and can be resumed.
const (
	generatePath       = "/generate"
	generateStreamPath = "/generate_stream"
)

// generates reports whether the request is a generate or generate_stream.
func (x *exchange) generates() bool {
	return x.unary() || x.req.Replayable && strings.HasSuffix(x.in.URL.Path, generateStreamPath)
}

// unary reports whether the request is a non-streaming generate.
func (x *exchange) unary() bool {
	return x.req.Replayable && strings.HasSuffix(x.in.URL.Path, generatePath)
}
