package proxy

import (
	"errors"
	"fmt"
	"io"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/vigil"
)

// noteEngine tells an OpenAI stream what the current pod's engine can continue.
func (s *stream) noteEngine() {
	x := s.x
	if s.openai == nil || x.current.place.Pod == nil {
		return
	}
	e, chat := engine.Named(x.proxy.opts.Engine(x.current.place.PodID())), x.in.URL.Path == chatPath
	declared := x.route.Profile.Name == resume.OpenAI().Name || !chat && x.route.Profile.Name != ""
	s.openai.ServedBy(resume.Support{Continues: e.Resumes(chat, declared), Unlimited: e.UnlimitedByDefault(chat)})
}

// relaunch sends a probe or a continuation and waits for its first event.
func (s *stream) relaunch() error {
	x := s.x
	last := x.current
	res, err := x.launch(s)
	for ; err != nil; res, err = x.launch(s) {
		if x.current == last {
			return fmt.Errorf("%w: %w", errNoPlace, err)
		}
		if !errors.Is(err, vigil.ErrAbandoned) || !x.tries.Miss() {
			return err
		}
		last = x.current
		x.avoid(last)
	}
	if a := x.current; !a.events.Load() {
		_ = res.Body.Close()
		a.settle(a.verdict())
		return fmt.Errorf("%s: status %d in response to a continuation", a.place, a.status)
	}
	return nil
}

// finishProbe reads the rest of a probe's response and prepares the next request.
func (s *stream) finishProbe() error {
	for s.end == nil && s.cut == nil {
		s.step()
	}
	if s.cut != nil {
		return s.cut
	}
	s.end = nil
	s.release()
	// A successful probe does not use up one of the request's spillover attempts.
	req := &s.x.req
	tried, same := req.Tried, req.Same
	s.x.search.Renew()
	req.Tried, req.Same = tried, same
	return s.openai.Advance()
}

// release ends the current attempt without blaming its pod. The request counts as
// lost until a continuation ends it.
func (s *stream) release() {
	if a := s.x.current; !a.settled {
		a.bodyErr = io.EOF
		_ = s.from.Close()
		a.settle(a.ended())
	}
	s.x.end = regions.EndPodLost
}
