package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// Question is a completion request.
type Question struct {
	Model  string
	ID     string // optional; recorded in the pod's request log
	Tokens int
	AtOnce bool // use generate instead of generate_stream
	From   Home
	Key    string // API key; optional
	// IsLoadTest gives the request low priority, and lets it use the slots that are kept for users.
	IsLoadTest bool
}

// Events returns the number of events in a complete response.
func (q Question) Events() int {
	if q.AtOnce {
		return 1
	}
	return q.Tokens
}

func (q Question) request(ctx context.Context, base string) (*http.Request, error) {
	verb := "generate_stream"
	if q.AtOnce {
		verb = "generate"
	}
	body := fmt.Sprintf(`{"id":%q,"text_input":"hi","parameters":{"stream":%t,"max_tokens":%d}}`, q.ID, !q.AtOnce, q.Tokens)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v2/models/"+q.Model+"/"+verb, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Forwarded-For", q.From.Addr.String())
	if q.IsLoadTest {
		req.Header.Set("Rhumb-Priority", "low")
		req.Header.Set("Rhumb-Reserve", "use")
	}
	if q.Key != "" {
		req.Header.Set("X-Api-Key", q.Key) // unlike Authorization, it survives a redirect
	}
	return req, nil
}

// Generation summarizes a response as the client received it.
type Generation struct {
	Region core.RegionID // the region that served the request
	Events int
}

// ErrShort indicates a truncated response that ended like a complete one. Rhumb must
// never let this happen.
var ErrShort = errors.New("response silently truncated")

// Generate requests a completion and reads the response. It returns an error unless the
// response is complete. onFirst, if not nil, is called at the first event.
func (c *Client) Generate(ctx context.Context, base string, q Question, onFirst func()) (Generation, error) {
	var g Generation
	req, err := q.request(ctx, base)
	if err != nil {
		return g, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return g, err
	}
	defer func() { _ = resp.Body.Close() }()
	g.Region = core.RegionID(resp.Header.Get(proxy.RegionHeader))
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		return g, fmt.Errorf("request rejected: %s: %s", resp.Status, text)
	}
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if lines.Text() == "" {
			continue
		}
		if !strings.Contains(lines.Text(), `"text_output":`) {
			return g, fmt.Errorf("unexpected event after %d of %d events: %s", g.Events, q.Events(), lines.Text())
		}
		if g.Events++; g.Events == 1 && onFirst != nil {
			onFirst()
		}
	}
	if err := lines.Err(); err != nil {
		return g, fmt.Errorf("read failed after %d of %d events: %w", g.Events, q.Events(), err)
	}
	if g.Events != q.Events() {
		return g, fmt.Errorf("%w after %d of %d events", ErrShort, g.Events, q.Events())
	}
	return g, nil
}

// Stream is a completion in flight.
type Stream struct {
	// Got and Err are valid once the stream has ended.
	Got   Generation
	Err   error
	ended chan struct{} // closed when the stream ends
}

// Open starts a completion and waits for its first event.
func (c *Client) Open(ctx context.Context, base string, q Question) (*Stream, error) {
	s, begun := &Stream{ended: make(chan struct{})}, make(chan struct{})
	go func() {
		defer close(s.ended)
		s.Got, s.Err = c.Generate(ctx, base, q, func() { close(begun) })
	}()
	select {
	case <-begun:
		return s, nil
	case <-s.ended:
		return s, s.Err // nil if the stream has already completed
	}
}

// Wait waits up to [Patience] for the stream to end. The stream's own outcome is in Err.
func (s *Stream) Wait(ctx context.Context) error {
	return Until(ctx, func() error {
		if s.Under() {
			return errors.New("stream is still in flight")
		}
		return nil
	})
}

// Under reports whether the stream is still in flight.
func (s *Stream) Under() bool {
	select {
	case <-s.ended:
		return false
	default:
		return true
	}
}
