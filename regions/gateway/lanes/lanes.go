// Package lanes serves a gRPC stream that names several models as one stream, or lane, for each model. Each lane is a
// request of its own to the gateway, so it passes every check, has its own record, and may reach another pod or region.
//
// The first lane runs on the handler's goroutine and reads from the client itself, until a second model appears.
// When a lane ends, the others finish the requests that they have, and the client gets the first status that is not OK.
package lanes

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// maxLanes is the number of models that one stream may use at a time.
const maxLanes = 32

// Handler serves one lane. It must call Divert on the stream, which is nil for all lanes but the first. It reports whether
// the lane ended only for lack of requests, in which case the model's next request opens a new one.
type Handler func(http.ResponseWriter, *http.Request, *Stream) (idledOut bool)

// Stream is a client's stream.
type Stream struct {
	handle   Handler
	template *http.Request // as it arrived
	begun    time.Time
	cancel   func()
	out      output
	first    *lane
	running  sync.WaitGroup // the lanes
	reading  sync.WaitGroup // the goroutine that distributes messages
	source   io.ReadCloser  // the client's messages; nil before Divert

	mu       sync.Mutex
	lanes    map[string]*lane // the open ones by model; nil until a second model appears
	replaced int              // lanes that still run, although a new one has taken their place
	filling  *lane            // has received a part of a message
	result   *lane            // has the status for the client; once it is set, no message is accepted
	panicked any
}

// Serve serves a stream with handle, and returns when all lanes have ended.
func Serve(w http.ResponseWriter, r *http.Request, handle Handler) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	s := &Stream{handle: handle, template: r.Clone(ctx), begun: time.Now(), cancel: cancel, out: output{to: w}}
	s.first = s.newLane()
	s.running.Add(1)
	s.run(s.first, r.WithContext(ctx), s)
	s.running.Wait()
	if s.isSplit() {
		_ = s.source.Close() // ends a pending read
		s.reading.Wait()
	}
	if s.panicked != nil {
		panic(s.panicked)
	}
	s.out.finish(s.result)
}

func (s *Stream) isSplit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lanes != nil
}

// openLocked starts the lane of a further model.
func (s *Stream) openLocked(model string) *lane {
	l := s.newLane()
	l.model, s.lanes[model] = model, l
	r := s.template.Clone(s.template.Context())
	r.Body = l.input
	r.Header.Del(rpc.EncodingHeader)
	if timeout, err := rpc.ParseTimeout(r.Header.Get(rpc.TimeoutHeader)); err == nil {
		r.Header.Set(rpc.TimeoutHeader, rpc.FormatTimeout(timeout-time.Since(s.begun)))
	}
	s.running.Add(1)
	go s.run(l, r, nil)
	return l
}

// run serves a lane.
func (s *Stream) run(l *lane, r *http.Request, toDivert *Stream) {
	defer s.running.Done()
	var idledOut bool
	defer func() { s.end(l, idledOut, recover()) }()
	idledOut = s.handle(l, r.WithContext(context.WithValue(r.Context(), laneKey{}, l)), toDivert)
}

type laneKey struct{}

// RenewIf sets a test for the lane of a request, if it has one. When a message arrives and the test passes, the lane
// finishes the requests that it has, and a new one takes its place. Any goroutine may run the test.
func RenewIf(ctx context.Context, isStale func() bool) {
	if l, ok := ctx.Value(laneKey{}).(*lane); ok {
		l.staleTest.Store(&isStale)
	}
}

func (l *lane) isStale() bool {
	test := l.staleTest.Load()
	return test != nil && (*test)()
}

// end records that a lane's handler has returned, or has panicked with a value that is not nil.
func (s *Stream) end(l *lane, idledOut bool, panicked any) {
	wasQuiet := l.input.isQuiet()
	_ = l.input.Close()
	cutShort := l.abandonMessage()
	if panicked != nil && panicked != any(http.ErrAbortHandler) {
		panicked = fmt.Sprintf("%v\n%s", panicked, debug.Stack())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.isReplaced {
		s.replaced--
	} else {
		delete(s.lanes, l.model)
	}
	if s.panicked == nil {
		s.panicked = panicked
	}
	if cutShort || panicked != nil {
		s.cancel()
	} else if l.isReplaced && l.succeeded() || idledOut && wasQuiet && s.filling != l && len(s.lanes) > 0 {
		return
	}
	s.stopLocked(l)
}

// stopLocked lets the open lanes finish, and keeps the status of one that has ended unless another failed before.
func (s *Stream) stopLocked(ended *lane) {
	if s.result == nil || s.result.succeeded() {
		s.result = ended
	}
	for _, l := range s.lanes {
		if l != s.filling {
			l.input.end(io.EOF)
		}
	}
}
