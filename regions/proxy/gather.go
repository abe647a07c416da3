package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// gather sends a generate request as generate_stream and assembles the events into one
// response.
func (s *stream) gather() (*http.Response, error) {
	x := s.x
	x.path = strings.TrimSuffix(x.path, generatePath) + generateStreamPath
	for {
		res, err := x.sendWithRetries(s)
		if err != nil {
			return nil, err
		}
		s.head = x.current
		if !x.current.readsEvents() {
			return s.handleErrorResponse(res)
		}
		for s.end == nil {
			if s.cut != nil {
				s.resumeOrFail()
			} else {
				s.step()
			}
		}
		if !s.startOver() {
			return s.gathered(res)
		}
	}
}

// startOver prepares to retry a request from the beginning if its response was being assembled from
// events and could not be resumed. It reports whether that retry is allowed.
func (s *stream) startOver() bool {
	a := s.x.current
	return s.lost != nil && s.x.decide(a, a.reached(), retry.NotResuming).Do != retry.Deliver && s.restartObject()
}

// restartObject discards the events that have been assembled. It reports false if the body cannot be read again.
func (s *stream) restartObject() bool {
	x := s.x
	x.req.Fingerprint = core.Fingerprint{} // a fresh start may use any model version
	object := answer.NewObject(x.route.Profile, resume.DefaultLimits(), x.body.Content())
	if object == nil {
		return false
	}
	s.use(object)
	s.lost = nil
	s.end = nil
	return true
}

// gathered returns the response assembled from all events.
func (s *stream) gathered(res *http.Response) (*http.Response, error) {
	x := s.x
	if status, body, failed := s.object.Failure(x.current.status); failed {
		return withJSONBytes(res, status, body), nil
	}
	switch {
	case errors.Is(s.end, resume.ErrAnswer):
		x.current.settle(core.EndFailed)
		return nil, s.end
	case !errors.Is(s.end, io.EOF):
		return nil, s.end
	case s.lost != nil:
		return nil, x.current.lost(s.lost)
	}
	status, body, size := s.object.OpenResult()
	return withJSON(res, status, body, size), nil
}

// maxRefusal is the most that is read of a pod's error response, in bytes.
// Triton's error responses are short.
const maxRefusal = 64 << 10

// handleErrorResponse converts a pod's error response to JSON if it arrived as an event stream,
// which happens once inference has started.
func (s *stream) handleErrorResponse(res *http.Response) (*http.Response, error) {
	if !hasEvents(res.Header) {
		return res, nil
	}
	decodeResponse(res)
	text, err := io.ReadAll(io.LimitReader(res.Body, maxRefusal))
	if err != nil {
		return nil, s.x.current.lost(err)
	}
	s.object.Hear(text)
	if status, body, failed := s.object.Failure(res.StatusCode); failed {
		return withJSONBytes(res, status, body), nil
	}
	return withJSONBytes(res, res.StatusCode, text), nil
}

// withJSONBytes returns a copy of res with a JSON body in place of the consumed events.
func withJSONBytes(res *http.Response, status int, body []byte) *http.Response {
	return withJSON(res, status, bytes.NewReader(body), int64(len(body)))
}

// withJSON is like withJSONBytes for a body that is not in memory.
func withJSON(res *http.Response, status int, body io.Reader, size int64) *http.Response {
	own := *res
	own.Header = res.Header.Clone()
	own.Header.Set("Content-Type", "application/json")
	own.Header.Set("Content-Length", strconv.FormatInt(size, 10))
	own.StatusCode = status
	own.Status = ""
	own.ContentLength = size
	own.TransferEncoding = nil
	own.Trailer = nil
	own.Body = &gatheredBody{body, res.Body}
	return &own
}

// gatheredBody reads replacement content and closes the original body.
type gatheredBody struct {
	io.Reader
	io.Closer
}
