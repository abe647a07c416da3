package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/internal/deadlines"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/quota"
	"github.com/rhumb-lb/rhumb/regions/rpc"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

const (
	// messagePrefix is the length of a gRPC message's compression flag and size.
	messagePrefix = 5

	// maxHold is how long a request on a stream waits for its key to be within its limits, and holdPoll is how
	// often it checks. Requests wait because refusing one ends the stream.
	maxHold, holdPoll = 30 * time.Second, 50 * time.Millisecond
)

// limitedStream is the client's side of a gRPC stream. It checks each request after the first against the limits
// of its key. If one is refused, it reports the end of the stream, so that the earlier requests can finish.
type limitedStream struct {
	io.ReadCloser
	gateway *Gateway // nil if the stream has no key to check
	key     *keyring.Key
	// tracked reports that the proxy says when each request has finished. Otherwise the stream as a whole is one
	// concurrent request.
	tracked bool
	done    <-chan struct{} // closed when the read is to be given up
	stop    func()

	head     bytes.Buffer // the start of the current message
	left     int64        // bytes of that message that follow head
	messages int          // number of messages that have begun

	mu      sync.Mutex
	grants  map[int]*quota.Grant // by the number of their message
	refused *refusal
}

// enforce makes the stream check its requests, the first of which has been admitted with v.grant.
func (s *limitedStream) enforce(ctx context.Context, g *Gateway, v *requestState) {
	s.gateway, s.key, s.tracked, s.grants = g, v.key, g.opts.Generates(v.route.model), map[int]*quota.Grant{}
	ctx, s.stop = context.WithCancel(ctx)
	s.done = ctx.Done()
	v.ResponseWriter = &readStopper{v.ResponseWriter, s.stop}
	if s.tracked && v.grant != nil {
		s.grants[0], v.grant = v.grant, nil
	}
}

// enforces reports whether s, which may be nil, checks its requests. It then also counts their tokens.
func (s *limitedStream) enforces() bool { return s != nil && s.gateway != nil }

// readStopper calls stop if the read deadline is set to the past, which is how the proxy interrupts a read.
type readStopper struct {
	http.ResponseWriter
	stop func()
}

func (w *readStopper) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *readStopper) SetReadDeadline(t time.Time) error {
	if !t.IsZero() && t.Before(time.Now()) {
		w.stop()
	}
	return deadlines.Of(w.ResponseWriter).SetReadDeadline(t)
}

func (s *limitedStream) Read(p []byte) (int, error) {
	if !s.enforces() {
		return s.ReadCloser.Read(p)
	}
	if s.head.Len() == 0 && s.left == 0 {
		if err := s.nextMessage(); err != nil {
			s.head.Reset()
			s.left = 0
			return 0, err
		}
	}
	if s.head.Len() > 0 {
		n, _ := s.head.Read(p)
		if s.head.Len() == 0 {
			s.head = bytes.Buffer{} // free the memory, since streams are long-lived
		}
		return n, nil
	}
	n, err := s.ReadCloser.Read(p[:min(int64(len(p)), s.left)])
	s.left -= int64(n)
	return n, err
}

// nextMessage reads the start of a message and admits it.
func (s *limitedStream) nextMessage() error {
	if s.refused != nil {
		return io.EOF
	}
	var prefix [messagePrefix]byte
	if _, err := io.ReadFull(s.ReadCloser, prefix[:]); err != nil {
		return err
	}
	s.head.Write(prefix[:])
	size, number := int64(binary.BigEndian.Uint32(prefix[1:])), s.messages
	s.left, s.messages = size, number+1
	if key := s.currentKey(); number == 0 || key.Rate == 0 && key.Limits == (quota.Limits{}) {
		return nil
	}
	if size <= maxDecoded || size <= maxMeasuredCall && s.tracked {
		if _, err := io.CopyN(&s.head, s.ReadCloser, size); errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		s.left = 0
	}
	call := measureCall(s.head.Bytes(), size)
	if call.cancels {
		return nil
	}
	if err := s.hold(s.checkRate); err != nil {
		return err
	}
	return s.hold(func() (time.Duration, *refusal) { return s.checkLimits(number, call.size) })
}

// currentKey returns the stream's key with the limits that it has at present.
func (s *limitedStream) currentKey() *keyring.Key {
	if d := s.gateway.policy.Load(); d.keys != nil {
		if key := d.keys.Named(s.key.ID); key != nil {
			return key
		}
	}
	return s.key
}

// hold calls check until that admits the request. It returns io.EOF if the request would wait for too long.
func (s *limitedStream) hold(check func() (wait time.Duration, no *refusal)) error {
	for began := time.Now(); ; {
		wait, no := check()
		if no == nil {
			return nil
		}
		if time.Since(began)+wait > maxHold {
			s.mu.Lock()
			s.refused = no
			s.mu.Unlock()
			return io.EOF
		}
		select {
		case <-time.After(min(wait, holdPoll)):
		case <-s.done:
			return context.Canceled
		}
	}
}

func (s *limitedStream) checkRate() (time.Duration, *refusal) {
	limiter := s.gateway.policy.Load().limiter
	if limiter == nil {
		return 0, nil
	}
	wait, ok := limiter.Admit(s.currentKey(), s.gateway.opts.Now())
	if ok {
		return 0, nil
	}
	no, _ := errors.AsType[*refusal](tooMany(wait))
	return wait, no
}

func (s *limitedStream) checkLimits(number int, size quota.Size) (time.Duration, *refusal) {
	g, limits := s.gateway, s.currentKey().Limits
	if !s.tracked {
		limits.ConcurrentStreams, size = 0, quota.Size{}
	}
	if limits == (quota.Limits{}) {
		return 0, nil
	}
	grant, d := g.opts.Ledger.AdmitSized(g.opts.Now(), s.key.ID, limits, size)
	if grant == nil {
		return d.RetryAfter, overLimit(limits, d)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tracked && s.grants != nil {
		s.grants[number] = grant
	} else {
		grant.End(g.opts.Now())
	}
	return 0, nil
}

// settle counts the tokens of the requests that have finished, and ends their grants.
func (s *limitedStream) settle(p meter.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, tokens := s.gateway.opts.Now(), p.Tokens.Total()
	for number, grant := range s.grants {
		if number < p.Received && !slices.Contains(p.Running, number) {
			grant.Use(now, tokens)
			grant.End(now)
			delete(s.grants, number)
			tokens = 0
		}
	}
	s.gateway.opts.Ledger.Charge(now, s.key.ID, s.currentKey().Limits, tokens)
}

// end settles the remaining requests of a stream that has ended, whose tokens are in its record. If a request was
// refused, it replaces the status OK.
func (s *limitedStream) end(v *requestState) {
	s.stop()
	s.settle(meter.Progress{Tokens: v.rec.Tokens, Received: math.MaxInt})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grants = nil
	h := v.Header()
	if code, ok := rpc.Answered(h); s.refused == nil || !ok || code != rpc.OK {
		return
	}
	for name, value := range rpc.Trailer(rpc.ResourceExhausted, s.refused.text) {
		h.Del(name)
		h[http.TrailerPrefix+name] = value
	}
	v.rec.Outcome, v.rec.Reason = usage.Interrupted, "too-many-requests"
	if s.refused.reason != "" {
		v.rec.Reason = s.refused.reason
		s.gateway.metrics.limited.WithLabelValues(s.refused.reason).Inc()
	}
}
