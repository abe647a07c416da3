package proxy

import (
	"crypto/rand"
	"errors"
	"net/http"

	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// A client's proxy leaves the probes of an OpenAI stream to the region that continues it; see package resume.

// notResumableReason is the [ReasonHeader] of a handover whose probes have failed. The message is the [resume.Reason].
const notResumableReason = "not-resumable"

var errHandover = errors.New("the stream that was handed over cannot be continued")

// serveHandover sends the probes that the caller asks for, if any, and returns the response of the continuation.
func (s *stream) serveHandover() (*http.Response, error) {
	x := s.x
	s.openai.TakeOver()
	if s.openai.Probing() && x.req.Affinity == "" {
		x.req.Affinity = rand.Text() // to reuse one pod's prefix cache
	}
	for {
		s.measuring = s.openai.Probing()
		res, err := x.sendWithRetries(s)
		if err != nil || !s.measuring || !x.current.readsEvents() {
			return res, err
		}
		copied := x.copied.Swap(true) // a copy would go on to the continuation by itself
		err = s.finishProbe()
		if a := x.current; s.cut != nil {
			s.settleCut(a)
			x.decide(a, retry.Shown, retry.NotResuming) // the request fails, but its pod's death must be counted
			return nil, err
		}
		x.probed = true
		if err != nil {
			return nil, errors.Join(errHandover, err)
		}
		x.copied.Store(copied)
		s.begun.Store(false)
		s.clientRes = nil
	}
}

// refusesHandover reports whether a region's probes have shown that the stream cannot be continued.
func refusesHandover(res *http.Response) bool {
	return res.Header.Get(ReasonHeader) == notResumableReason
}
