package dnsserver

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
)

// maxDelayed limits the replies that are held back at once; further ones are sent without delay. Each takes about
// 5 KiB with its goroutine, so all take 40 MiB. At a delay of 0.7 s the limit is reached at 11,000 queries a second.
const maxDelayed = 8192

// delayBatch takes the replies out of a batch and sends them after the Answerer's delay, if there is one.
func (s *Server) delayBatch(batch datagram.Batch, messages []datagram.Message) {
	delay := s.opts.Answerer.ReplyDelay()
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
	if delay := s.opts.Answerer.ReplyDelay(); delay > 0 && s.beginDelay() {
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
