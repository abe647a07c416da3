package resume

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// framedStreams pairs a request with an event, in which TEXT stands for the content of the text.
var framedStreams = []struct {
	profile        Profile
	request, event string
}{
	{
		Chat(), `{"messages":[{"role":"user","content":"a"}],"stream":true,"max_tokens":50}`,
		`data: {"id":"c","choices":[{"index":0,"delta":{"content":"TEXT"},"finish_reason":null}],"usage":null}` + "\n\n",
	},
	{
		Chat(), `{"messages":[{"role":"user","content":"a"}],"stream":true}`,
		`data: {"choices":[{"delta":{"content":"TEXT"}}],"usage":{"prompt_tokens":9,"completion_tokens":2,"ms":0.5},"id":"c"}` + "\n\n",
	},
	{
		OpenAI(), `{"prompt":"a","stream":true,"max_tokens":50}`,
		`data:{"choices": [ {"text": "TEXT"} ], "id": "c"}` + "\r\n\r\n",
	},
	{
		profiles[0].Profile, `{"text_input":"a","parameters":{"stream":true,"max_tokens":50}}`,
		`data: {"num_output_tokens":2,"text_output":"TEXT","finish_reason":"None"}` + "\n\n",
	},
	{
		profiles[2].Profile, `{"text_input":"a","stream":true,"max_tokens":50}`,
		`data: {"model_name":"m","text_output":"TEXT"}` + "\n\n",
	},
}

// relayAll describes all that a session makes of a stream, and counts the events that took the shortcut.
func relayAll(kind int, stream string, shortcut bool) (result string, repeated int) {
	limits := DefaultLimits()
	limits.Text = 40
	s := Open(framedStreams[kind].profile, limits, []byte(framedStreams[kind].request))
	s.ServedBy(Support{Continues: true})
	s.Expect(nil, meter.Shape{Running: meter.RunningPeer})
	for p := []byte(stream); len(p) > 0; {
		var out []byte
		var n int
		var err error
		if shortcut {
			out, n = s.Repeat(p, nil)
			repeated += min(n, 1)
		}
		if n == 0 {
			split := sse.NewSplitter(len(p) + 1)
			split.Feed(p)
			event, _ := split.Next()
			if n = len(event); n == 0 {
				break
			}
			out, err = s.Event(event)
		}
		result, p = result+fmt.Sprintf("%q %v %q %+v %+v\n", out, err, s.Refusal(), s.Counts(), s.Usage()), p[n:]
	}
	result += fmt.Sprintf("%q\n", s.delivered)
	body, err := s.Continue(time.Unix(0, 0))
	return result + fmt.Sprintf("%s %v", body, err), repeated
}

func eventsWith(event string, texts ...string) (stream string) {
	for _, text := range texts {
		stream += strings.Replace(event, "TEXT", text, 1)
	}
	return stream
}

func TestEventsWithTheSameFrameTakeTheShortcut(t *testing.T) {
	for kind, c := range framedStreams {
		stream := eventsWith(c.event, "a", " b", `\n\"`) + ": ping\n\n" + eventsWith(c.event, "é", "", "c", "d")
		if _, repeated := relayAll(kind, stream, true); repeated != 4 {
			t.Errorf("%s: %d events took the shortcut, want 4", c.event, repeated)
		}
	}
}

// FuzzRepeat checks that the shortcut changes nothing. Each line of script is the text of an event, or
// makes the events from there on differ: "a>b" replaces a by b in them.
func FuzzRepeat(f *testing.F) {
	for kind := range framedStreams {
		for _, script := range []string{
			"a\nb \n\\u00e9\n\\ufffd\nc", "a\n\xff\nb", "a\nb\",\"x\":\"y\nc", "a\n\\x\nb", "a\n" + strings.Repeat("long ", 9) + "\nb\nc",
			"a\nNone>length\nb\nc", "a\nnull>\"stop\"\nb\nc", "a\n2>3\nb\nc", "a\n\"usage\":null>\"usage\":{\"completion_tokens\":7}\nb\nc",
			"a\n2>12\nb\n12>0\nc\nd", "a\n2>02\nb", "a\n.5>.025\nb\ncompletion>other\nc\nd",
			"data>event: x\rdata\na\nb", "\"content>\"reasoning\":\"r\",\"content\na\nb", "\"id>\"error\":\"e\",\"id\na\nb",
		} {
			f.Add(uint8(kind), script)
		}
	}
	f.Fuzz(func(t *testing.T, n uint8, script string) {
		kind := int(n) % len(framedStreams)
		stream, event := "", framedStreams[kind].event
		for line := range strings.SplitSeq(script, "\n") {
			if from, to, edits := strings.Cut(line, ">"); edits {
				event = strings.Replace(event, from, to, 1)
			} else {
				stream += eventsWith(event, line)
			}
		}
		got, _ := relayAll(kind, stream, true)
		if want, _ := relayAll(kind, stream, false); got != want {
			t.Fatalf("%q:\ngot\n%s\nwant\n%s", stream, got, want)
		}
	})
}
