package proxy

import (
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
)

// follow is a cheaper loop of step and heartbeat.send, for a pod's plain HTTP/1.1 response. It returns when the
// response ends or is interrupted, or false at once for any other kind of response.
func (s *stream) follow() bool {
	body, ok := s.from.(answerBody)
	if !ok || !s.relaying {
		return false
	}
	chunks, ok := body.a.body.(*http1.Chunks)
	if !ok {
		return false
	}
	// The shortcut gets by without the stream, the exchange and most of the attempt. A token's cost is mostly that of
	// bringing memory back into the CPU's cache.
	events, _ := s.Answer.(*answer.Events)
	beat := &s.x.beat
	watchdog := &body.a.watchdog
	limit := s.x.limits.Token
	read := new(0)
	a := body.a
	progress := body.a.place.Pod.Progress()
	s.buf = nil
	body.await()
	a.awake.Unlock()
	last, err := chunks.Follow(func(p []byte) bool {
		a.awake.Lock()
		defer a.awake.Unlock()
		if a.overtaken(p, nil) {
			s.cut = errOvertaken
			return false
		}
		if events != nil && a.departure.Load() != moving {
			if out, rest := events.Repeat(p); len(out) > 0 {
				watchdog.Pause()
				progress.Mark()
				*read += len(p) - len(rest)
				if beat.send(out) != nil {
					s.end = s.x.w.Failed()
					return false
				}
				p = rest
				if len(p) == 0 {
					watchdog.Wait(limit, errStalled)
					return true
				}
			}
		}
		s.hear(p, body.received(p, nil))
		if s.cut == nil && s.end == nil {
			s.end = beat.send(s.out)
			s.out = nil
		}
		if s.cut != nil || s.end != nil {
			return false
		}
		body.await()
		return true
	})
	a.awake.Lock()
	a.read += *read
	if a.overtaken(last, err) {
		last = nil
		err = errOvertaken
	}
	if err != nil {
		s.hear(last, body.received(last, err))
	}
	return true
}
