package dnsserver

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
)

// maxDelayed limits the replies that are held back at once; further ones are sent without delay. Each takes about
// 5 KiB with its goroutine, so all take 40 MiB. At a delay of 0.7 s the limit is reached at 11,000 queries a second.
const maxDelayed = 8192

// delayer is an optional method of an [Answerer].
type delayer interface {
	// ReplyDelay returns how long to hold back each reply, which is normally zero. Resolvers prefer the fastest name
	// server, so a delay sends them to the zone's other servers without failing those that have no alternative.
	ReplyDelay() time.Duration
}

func (s *Server) replyDelay() time.Duration {
	if s.delayer == nil {
		return 0
	}
	return s.delayer.ReplyDelay()
}

// delayBatch takes the replies out of a batch and sends them after the Answerer's delay, if there is one.
func (s *Server) delayBatch(batch datagram.Batch, messages []datagram.Message) {
	delay := s.replyDelay()
	if delay <= 0 {
		return
	}
	for i := range messages {
		m := &messages[i]
		if m.Reply == nil || !s.beginDelay() {
			continue
		}
		reply := slices.Clone(m.Reply)
		send := batch.Later(i)
		m.Reply = nil
		s.background.Go(func() {
			s.finishDelay(delay)
			if err := send(reply); err != nil && !s.stopped() {
				s.metrics.drop(overUDP, dropSend)
			}
		})
	}
}

// delayReply blocks for the Answerer's delay. It is for transports that have a goroutine per query.
func (s *Server) delayReply() {
	if delay := s.replyDelay(); delay > 0 && s.beginDelay() {
		s.finishDelay(delay)
	}
}

// beginDelay reports whether one more reply may be held back. If so, the caller must call finishDelay.
func (s *Server) beginDelay() bool {
	select {
	case s.delayed <- struct{}{}:
		return true
	default:
		return false
	}
}

// finishDelay waits until the delay has passed or the server stops.
func (s *Server) finishDelay(delay time.Duration) {
	select {
	case <-time.After(delay):
	case <-s.done:
	}
	<-s.delayed
}
