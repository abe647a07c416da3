package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const (
	// messagePrefix is the length of a gRPC message's compression flag and size.
	messagePrefix = 5

	// maxHold is how long a stream is not read while a limit would refuse its next request, and holdPoll is how
	// often the limit is checked. The stream is slowed down because refusing a request ends it.
	maxHold, holdPoll = 30 * time.Second, 50 * time.Millisecond
)

// limitedStream is the client's side of a gRPC stream. It checks each request after the first against the limits
// of its key. If one is refused, it reports the end of the stream, so that the earlier requests can finish.
type limitedStream struct {
	io.ReadCloser
	firstMessage *io.SectionReader // valid until the stream is read

	gateway *Gateway // nil if the stream has no key to check
	rights  *authorizedStream
	keyID   string
	route   route
	// tracked reports that the proxy says when each request has finished. Otherwise the stream as a whole is one
	// concurrent request.
	tracked bool
	reading context.Context //nolint:containedctx // ends when the read is to be given up
	stop    func()

	limits   client.Limits
	message  io.Reader // the rest of the current message
	left     int64     // bytes of that rest
	messages int       // number of messages that have begun
	grants   streamGrants

	mu      sync.Mutex
	head    *spool.Buffer // holds the current message if it was measured; may be nil
	refused *refusal
}

// enforce makes the stream check its requests, the first of which has been admitted with inbound.grant.
func (s *limitedStream) enforce(ctx context.Context, g *Gateway, inbound *requestState) {
	s.gateway = g
	s.keyID = inbound.key.ID
	s.tracked = g.opts.Generates(inbound.route.model)
	s.route = inbound.route
	s.grants.now = g.opts.Now
	s.grants.closed = !s.tracked
	s.reading, s.stop = context.WithCancel(ctx)
	inbound.ResponseWriter = &readStopper{inbound.ResponseWriter, s.stop}
	if s.tracked && inbound.grant != nil {
		s.grants.add(0, inbound.grant, g.sizeOf(inbound))
		inbound.grant = nil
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
	if s.left == 0 {
		if err := s.nextMessage(); err != nil {
			s.endMessage()
			return 0, err
		}
	}
	n, err := s.message.Read(p[:min(int64(len(p)), s.left)])
	s.left -= int64(n)
	if s.left == 0 {
		s.endMessage()
	}
	return n, err
}

// endMessage frees the storage of the current message, since streams are long-lived.
func (s *limitedStream) endMessage() {
	s.message = nil
	s.left = 0
	s.store(nil)
}

// store makes head, which may be nil, the stored part of the current message.
func (s *limitedStream) store(head *spool.Buffer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.head != nil {
		s.head.Close()
	}
	s.head = head
}

// nextMessage reads as much of a message as is needed to measure it, and admits it.
func (s *limitedStream) nextMessage() error {
	if s.refused != nil {
		return io.EOF
	}
	var prefix [messagePrefix]byte
	if _, err := io.ReadFull(s.ReadCloser, prefix[:]); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(prefix[1:]))
	number := s.messages
	s.message = io.MultiReader(bytes.NewReader(prefix[:]), s.ReadCloser)
	s.left = messagePrefix + size
	s.messages = number + 1
	if err := s.rights.check(); err != nil {
		return err
	}
	key := s.currentKey()
	unrestricted := key.Rate == 0 && !isLimited(key) && !listsModels(key)
	if number == 0 || unrestricted {
		return nil
	}
	head := &spool.Buffer{Threshold: messagePrefix + maxMeasuredCall, Sender: s.limits.Sender}
	s.store(head)
	if size <= s.mostRead(key) {
		head.Expect(s.left)
		if _, err := io.CopyN(head, s.message, s.left); errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		s.message = head.Reader()
	}
	f := s.gateway.policy.Load().fieldsFor(key, key.Class, core.GRPC)
	cancels := readCall(&f, head.Reader(), size)
	if no := s.gateway.checkAdapters(key, s.gateway.namesUnder(s.gateway.policy.Load()), s.route, &f); no != nil {
		return s.refuse(no)
	}
	if cancels {
		s.grants.add(number, nil, quota.Size{})
		return nil
	}
	if err := s.hold(s.checkRate); err != nil {
		return err
	}
	return s.hold(func() (time.Duration, *refusal) { return s.checkLimits(number, sizeFrom(&f, int(size), 1)) })
}

// mostRead returns the size of the largest message that is decoded before it is passed on.
func (s *limitedStream) mostRead(key *keyring.Key) int64 {
	switch {
	case listsModels(key), s.tracked && limitsTokens(key):
		return max(maxMeasuredCall, s.limits.Size)
	case s.tracked:
		return maxMeasuredCall
	default:
		return maxDecoded
	}
}

// refuse records why the stream takes no more requests, and returns io.EOF.
func (s *limitedStream) refuse(no *refusal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = no
	return io.EOF
}

// currentKey returns the stream's key with the limits that it has at present.
func (s *limitedStream) currentKey() *keyring.Key {
	if policy := s.gateway.policy.Load(); policy.keys != nil {
		if key := policy.keys.Named(s.keyID); key != nil {
			return key
		}
	}
	return s.rights.key.Load()
}

// hold calls check until that admits the request. It returns io.EOF if the request would wait for too long.
func (s *limitedStream) hold(check func() (wait time.Duration, no *refusal)) error {
	for began := time.Now(); ; {
		wait, no := check()
		if no == nil {
			return nil
		}
		if err := s.reading.Err(); err != nil {
			return err
		}
		if no.status != http.StatusTooManyRequests || time.Since(began)+wait > maxHold {
			return s.refuse(no)
		}
		select {
		case <-time.After(min(wait, holdPoll)):
		case <-s.reading.Done():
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
	return wait, tooMany(wait)
}

func (s *limitedStream) checkLimits(number int, size quota.Size) (time.Duration, *refusal) {
	if !isLimited(s.currentKey()) {
		return 0, nil
	}
	q, no := s.gateway.admitToAccounts(s.rights.request, size)
	if no != nil {
		return q.last.RetryAfter, no
	}
	if !q.grant.IsReserved() && !s.awaitQuota(q) {
		q.grant.End(s.gateway.opts.Now())
		return maxHold + holdPoll, q.refusal() // it has waited already
	}
	s.grants.add(number, q.grant, size)
	return 0, nil
}

// awaitQuota queues the current message until it has its reservation, and reports whether it has.
func (s *limitedStream) awaitQuota(q *reservation) bool {
	defer q.stopWaiting()
	req := core.Request{Model: s.route.model, Class: q.inbound.class, Key: keyLabel(q.key), Team: q.key.Team, User: q.inbound.user}
	s.mu.Lock()
	if s.head != nil {
		req.Memory = int64(cap(s.head.Bytes()))
	}
	s.mu.Unlock()
	return s.gateway.forwarder.AwaitQuota(s.reading, req, q)
}

// settle counts the tokens of the requests that have finished, and ends their grants.
func (s *limitedStream) settle(p meter.Progress) {
	g := s.gateway
	if tokens := s.grants.settle(p); tokens > 0 {
		g.accounts.Count(g.opts.Now(), g.tariffOf(s.rights.request).payer(s.rights.request.user), tokens)
	}
	g.freeLimit(s.rights.request.key)
}

// end stops checking a stream that has ended. If a request was refused, it replaces the status OK.
func (s *limitedStream) end(inbound *requestState) {
	s.stop()
	s.store(nil)
	s.grants.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	h := inbound.Header()
	if code, ok := rpc.Answered(h); s.refused == nil || !ok || code != rpc.OK {
		return
	}
	for name, value := range rpc.Trailer(rpc.FromHTTP(s.refused.status), s.refused.text) {
		h.Del(name)
		h[http.TrailerPrefix+name] = value
	}
	inbound.rec.Outcome = usage.Interrupted
	inbound.rec.Reason = statusName(s.refused.status)
	if s.refused.reason != "" {
		inbound.rec.Reason = s.refused.reason
		s.gateway.metrics.limited.WithLabelValues(s.refused.reason).Inc()
	}
}
