package answer

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

func section(s string) *io.SectionReader {
	return io.NewSectionReader(strings.NewReader(s), 0, int64(len(s)))
}

// FuzzOutline checks that an outline expands to its request. A @ is a large value.
func FuzzOutline(f *testing.F) {
	f.Add(` { "prompt" : "\\@\"" , "n":1 } `)
	f.Add(`{"messages":[{"content":[{"text":"@"}],"role":"user"} ],"tools":["@"],"x":{"@":[]}}`)
	f.Add(`{"parameters":{"text_input":"@"},"stop":"@"}`)
	f.Add(`{"a":["@"`)
	f.Fuzz(func(t *testing.T, body string) {
		body = strings.Replace(body, "@", strings.Repeat("x", maxInline), 4)
		o := newOutline(section(body))
		if o.text == nil {
			return
		}
		r, size := o.expand(o.text)
		if got, _ := io.ReadAll(r); string(got) != body || size != int64(len(body)) {
			t.Errorf("outline %q expands to %d bytes, want %d", o.text, size, len(body))
		}
		var written strings.Builder
		r, _ = o.expand(o.text)
		if n, err := io.Copy(&written, r); written.String() != body || n != size || err != nil {
			t.Errorf("outline %q writes %d bytes, want %d: %v", o.text, n, size, err)
		}
		if json.Valid([]byte(body)) && !json.Valid(o.text) {
			t.Errorf("invalid outline %q", o.text)
		}
	})
}

func TestGatherDoesNotHoldPrompt(t *testing.T) {
	profile, _ := resume.NewProfile("vllm")
	prompt := strings.Repeat(`é\n`, 1<<19)
	o := NewObject(profile, resume.DefaultLimits(), section(`{"text_input":"`+prompt+`","max_tokens":2}`))
	o.Hear([]byte(`data: {"text_output":"a","num_output_tokens":1}` + "\n\n"))
	if _, err := o.Continue(time.Time{}); err != nil || len(o.body) > 1<<10 {
		t.Fatalf("Continue: %v, %d bytes held", err, len(o.body))
	}
	if got, _ := io.ReadAll(o.Open(nil)); !strings.HasPrefix(string(got), `{"text_input":"`+prompt+`a","max_tokens":1,`) {
		t.Error("wrong continuation")
	}
	o.Hear([]byte(`data: {"text_output":"b","finish_reason":"length"}` + "\n\n"))
	_, result, _ := o.OpenResult()
	if got, _ := io.ReadAll(result); string(got) != `{"text_output":"`+prompt+`ab"}` {
		t.Error("wrong result")
	}
}
