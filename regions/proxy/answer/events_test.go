package answer_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// TestBurstKeepsTheShortcut begins a stream with several events in one read, as a busy gateway gets them.
func TestBurstKeepsTheShortcut(t *testing.T) {
	chunk := func(n int) string {
		return fmt.Sprintf(`data: {"id":"a","choices":[{"index":0,"delta":{"content":"word %d"},"finish_reason":null}]}`+"\n\n", n)
	}
	body := `{"model":"m","stream":true,"messages":[{"role":"user","content":"Hello"}]}`
	e := answer.NewEvents(resume.Chat(), resume.DefaultLimits(), wholeBody{}, io.NewSectionReader(strings.NewReader(body), 0, int64(len(body))))
	var burst strings.Builder
	for n := range 20 {
		burst.WriteString(chunk(n))
	}
	if h := e.Hear([]byte(burst.String())); string(h.Out) != burst.String() || !h.Some || !h.Output {
		t.Fatalf("the burst gave %+v", h)
	}
	if out, rest := e.Repeat([]byte(chunk(20))); string(out) != chunk(20) || len(rest) > 0 {
		t.Errorf("the next event gave %q, and left %q", out, rest)
	}
	if got := e.Usage().Output; got < 21 {
		t.Errorf("counted %d tokens in 21 events", got)
	}
}

// wholeBody is a request that has been received.
type wholeBody struct{ answer.Payload }

func (wholeBody) Whole() bool { return true }
