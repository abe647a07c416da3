package keepalive

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

func TestWhatFollowsTwoKeepAlives(t *testing.T) {
	const (
		triton = "/v2/models/m/generate_stream"
		empty  = `data: { "text_output":""}` + "\n\n"
		names  = "event: keepalive\nevent: keepalive\n"
	)
	for name, c := range map[string]struct{ path, next, want string }{
		"two objects":            {triton, "data: {\"a\":1}\n\ndata: {}\n\n", "data: { \"a\":1}\n\ndata: {}\n\n"},
		"CRLF and no space":      {triton, ": ping\r\n\r\ndata:{}\r\n\r\n", "data: { }\r\n\r\n"},
		"no object":              {triton, "data: [DONE]\n\n", empty + "data: [DONE]\n\n"},
		"a named event":          {triton, "event: error\ndata: {}\n\n", empty + "event: error\ndata: {}\n\n"},
		"the end":                {triton, Comment, `data: {  "text_output":""}` + "\n\n"},
		"a comment after a name": {"/v1/responses", Comment + "event: a\ndata: {}\n\n", names + "event: a\ndata: {}\n\n"},
		"a stored response":      {"/v1/responses/id", "data: {}\n\n", names + "data: {}\n\n"},
		"an unknown format":      {"/generate", "data: a\n\n", Comment + Comment + "data: a\n\n"},
	} {
		s := Stream{Style: ToClient(c.path)}
		if got := string(s.Ping()) + string(s.Ping()) + string(s.Events([]byte(c.next))) + string(s.End()); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestTrim(t *testing.T) {
	for event, want := range map[string]string{
		Line + CopyDemand + Line + "data: a\n\n": "data: a\n\n",
		Line + Comment:                           Comment,
		": a pod's\ndata: a\n\n":                 ": a pod's\ndata: a\n\n",
	} {
		if got := string(Trim([]byte(event))); got != want {
			t.Errorf("%q: got %q, want %q", event, got, want)
		}
	}
}

// FuzzEventSurvives checks that the last event after a keep-alive has the JSON that the pod sent.
func FuzzEventSurvives(f *testing.F) {
	for _, event := range []string{"data: {}", Line + "data:{\"a\":\r\ndata: 1}", "event: a\ndata: [1]", ":"} {
		f.Add(event)
	}
	lastEvent := func(stream []byte) (last []byte) {
		events := sse.NewSplitter(len(stream) + 1)
		events.Feed(stream)
		for event, _ := events.Next(); event != nil; event, _ = events.Next() {
			last = event
		}
		return last
	}
	f.Fuzz(func(t *testing.T, text string) {
		event, s := lastEvent([]byte(text+"\n\n")), Stream{Style: ToClient("/v1/completions")}
		sent := append(s.Ping(), s.Events(Trim(event))...)
		var got, want bytes.Buffer
		if json.Compact(&want, sse.Parse(event).Data) != nil {
			return
		}
		if err := json.Compact(&got, sse.Parse(lastEvent(append(sent, ':'))).Data); err != nil || got.String() != want.String() {
			t.Errorf("%q became %q", event, sent)
		}
	})
}
