package attrition

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/triton/tritontest"
)

// requester requests completions over one protocol.
type requester interface {
	generate(ctx context.Context, prompt string, tokens int) (response, error)
	close()
}

// response is the outcome of one request.
type response struct {
	text, want  string
	resumed     bool
	interrupted bool          // ended with a stream_interrupted event
	pause       time.Duration // longest gap between two events
}

// newHTTPRequester returns a requester that keeps one idle connection per client.
func newHTTPRequester(gateway netip.AddrPort, clients int, stream bool) *httpRequester {
	return &httpRequester{base: "http://" + gateway.String(), stream: stream, http: &http.Client{
		Transport: &http.Transport{MaxIdleConnsPerHost: clients},
	}}
}

// httpRequester calls generate_stream or generate.
type httpRequester struct {
	base   string
	stream bool
	http   *http.Client
}

func (h *httpRequester) close() { h.http.CloseIdleConnections() }

func (h *httpRequester) generate(ctx context.Context, prompt string, tokens int) (response, error) {
	a := response{want: strings.Join(tritontest.Tokens("llama", prompt, tokens), "")}
	verb := "generate"
	if h.stream {
		verb = "generate_stream"
	}
	body := fmt.Sprintf(`{"text_input":%q,"stream":%v,"exclude_input_in_output":true,"parameters":{"max_tokens":%d}}`, prompt, h.stream, tokens)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.base+"/v2/models/llama/"+verb, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	res, err := h.http.Do(req)
	if err != nil {
		return a, err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10))
		return a, fmt.Errorf("%s (%s): %s", res.Status, res.Header.Get(proxy.ReasonHeader), text)
	}
	err = a.read(res.Body)
	a.resumed = res.Trailer.Get(proxy.ResumedHeader)+res.Header.Get(proxy.ResumedHeader) != ""
	return a, err
}

// read reads a body of server-sent events or a single JSON object.
func (a *response) read(body io.Reader) error {
	var text strings.Builder
	last := time.Time{}
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if lines.Text() == "" {
			continue
		}
		if now := time.Now(); !last.IsZero() {
			a.pause = max(a.pause, now.Sub(last))
		}
		last = time.Now()
		var e struct {
			Text  string `json:"text_output"`
			Error string `json:"error"`
			Code  string `json:"code"`
		}
		if err := json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &e); err != nil {
			return fmt.Errorf("decode event %q: %w", lines.Text(), err)
		}
		if e.Error != "" {
			a.interrupted = e.Code == "stream_interrupted"
			return errors.New(e.Error)
		}
		text.WriteString(e.Text)
	}
	a.text = text.String()
	return lines.Err()
}
