package proxy_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// chatText is what chatEngine writes. Each character is a token and each event has two.
const chatText = "你好, мир\n\n\nand so on."

// chatEngine serves chats and completions.
type chatEngine struct {
	cuts                             map[int32]int // request number to events sent before an abort
	trims, echoes, noUsage, diverges bool
	stutters                         bool   // its first event has one token, which the second repeats
	extra                            string // further members of each delta
}

func (e chatEngine) handler(t *testing.T, requests *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var q struct {
			Prompt   string                           `json:"prompt"`
			Messages []struct{ Role, Content string } `json:"messages"`
			Limit    int                              `json:"max_tokens"`
			NewLimit int                              `json:"max_completion_tokens"`
			Continue bool                             `json:"continue_final_message"`
		}
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			t.Error(err)
		}
		n, sent := requests.Add(1), 0
		send := func(format string, args ...any) {
			if at, ok := e.cuts[n]; ok && sent == at {
				panic(http.ErrAbortHandler)
			}
			sent++
			fmt.Fprintf(w, `data: {"id":"id%d",%s}`+"\n\n", n, fmt.Sprintf(format, args...))
			_ = http.NewResponseController(w).Flush()
		}
		w.Header().Set("Content-Type", "text/event-stream")
		prompt, prefill, _ := strings.Cut(q.Prompt, ":")
		choice := `"choices":[{"text":%q,"finish_reason":%s}]`
		if q.Messages != nil {
			prompt, choice = q.Messages[0].Content, `"choices":[{"delta":{"content":%q`+e.extra+`},"finish_reason":%s}]`
			send(`"choices":[{"delta":{"role":"assistant","content":null}}]`)
		}
		if q.Continue {
			prefill = q.Messages[1].Content
		}
		if e.trims {
			prefill = strings.TrimSpace(prefill)
		}
		text := chatText
		if e.stutters {
			text = "##" + text
		}
		rest, finish := []rune(strings.TrimPrefix(text, prefill)), `"stop"`
		if limit := cmp.Or(q.NewLimit, q.Limit); limit > 0 && limit < len(rest) {
			rest, finish = rest[:limit], `"length"`
		}
		if e.echoes {
			send(choice, prefill, "null")
		}
		if e.diverges && n > 1 {
			rest[0] = '!'
		}
		first := 0
		if e.stutters && prefill == "" {
			first = 1
			send(choice, "#", "null")
		}
		for i := first; i < len(rest); i += 2 {
			send(choice, string(rest[i:min(i+2, len(rest))]), "null")
		}
		send(choice, "", finish)
		if in := len([]rune(prompt + prefill)); !e.noUsage {
			send(`"choices":[],"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`, in, len(rest), in+len(rest))
		}
		fmt.Fprint(w, "data: [DONE]\n\n")
	}
}

// run returns the stream that a client gets from three such pods.
func (e chatEngine) run(t *testing.T, name string, profile resume.Profile, body string) string {
	t.Helper()
	h := e.handler(t, new(atomic.Int32))
	g := newRig(t, func(o *options) {
		withResume(t)(o)
		o.Routes[llama] = proxy.Route{Profile: profile}
		o.Engine = func(core.PodID) string { return name }
	}, startPod(t, h), startPod(t, h), startPod(t, h))
	g.setFingerprints(3)
	path := "/v1/completions"
	if strings.Contains(body, `"messages"`) {
		path = "/v1/chat/completions"
	}
	return g.postOpenAI(path, `{`+body+`,"stream":true,"stream_options":{"include_usage":true}}`, true)
}

const chatMessages = `"messages":[{"role":"user","content":"go"}]`

func TestResumedStreamEqualsUncutStream(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, body string
		trims      bool
	}{
		{"no limit", chatMessages + `,"max_tokens":null`, false},
		{"limit", chatMessages + `,"max_completion_tokens":16,"tools":[{}]`, false},
		{"greedy", chatMessages + `,"max_tokens":16,"temperature":0`, false},
		{"trimming template", chatMessages + `,"max_tokens":16`, true},
		{"completion", `"prompt":"go:","max_tokens":16`, false},
	} {
		want := chatEngine{}.run(t, engine.LlamaCPP, resume.Profile{}, c.body)
		for _, cuts := range []map[int32]int{{1: 2}, {1: 3}, {1: 5}, {1: 6}, {1: 4, 2: 2}, {1: 4, 3: 1}, {1: 4, 4: 2}} {
			if got := (chatEngine{cuts: cuts, trims: c.trims}).run(t, engine.LlamaCPP, resume.Profile{}, c.body); got != want {
				t.Errorf("%s, cuts %v: got\n%swant\n%s", c.name, cuts, got, want)
			}
		}
	}
}

func TestRepeatedFirstTokenIsNoEcho(t *testing.T) {
	const body = chatMessages + `,"max_tokens":16`
	pod := chatEngine{stutters: true}
	want := pod.run(t, engine.VLLM, resume.OpenAI(), body)
	pod.cuts = map[int32]int{1: 2}
	if got := pod.run(t, engine.VLLM, resume.OpenAI(), body); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	pod.echoes = true
	pod.cuts = map[int32]int{1: 3} // one more event: the echo of no output
	if got := pod.run(t, engine.VLLM, resume.OpenAI(), body); !strings.Contains(got, "stream_interrupted") {
		t.Errorf("with an echo, got\n%s", got)
	}
}

func TestResumeWithLargeBody(t *testing.T) {
	body := `"messages":[{"content":"` + strings.Repeat(`a \"]`, 150_000) + `","role":"user"}],"max_tokens":16`
	want := chatEngine{}.run(t, engine.Generic, resume.OpenAI(), body)
	if got := (chatEngine{cuts: map[int32]int{1: 4}}).run(t, engine.Generic, resume.OpenAI(), body); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestInexactResumeEndsWithError(t *testing.T) {
	const limited = chatMessages + `,"max_tokens":16`
	cut := map[int32]int{1: 5}
	ending := regexp.MustCompile(`data: {"error":{.*"stream_interrupted".*\n\n$`)
	for _, c := range []struct {
		name, engine, body string
		pod                chatEngine
	}{
		{"triton chat", engine.Triton, limited, chatEngine{cuts: cut}},
		{"trtllm-serve chat", engine.TRTLLM, limited, chatEngine{cuts: cut}},
		{"unknown default limit", engine.Generic, chatMessages, chatEngine{cuts: cut}},
		{"default limit", engine.VLLM, `"prompt":"go:"`, chatEngine{cuts: cut}},
		{"no usage", engine.VLLM, limited, chatEngine{cuts: cut, noUsage: true}},
		{"echo", engine.VLLM, limited, chatEngine{cuts: cut, echoes: true}},
		{"diverges", engine.VLLM, limited, chatEngine{cuts: cut, trims: true, diverges: true}},
		{"reasoning", engine.VLLM, limited, chatEngine{cuts: cut, extra: `,"reasoning_content":"hm"`}},
		{"tool call", engine.VLLM, limited, chatEngine{cuts: cut, extra: `,"tool_calls":[{}]`}},
		{"JSON mode", engine.VLLM, limited + `,"response_format":{"type":"json_object"}`, chatEngine{cuts: cut}},
		{"client prefill", engine.VLLM, `"messages":[{"content":"` + strings.Repeat("x", 5000) + `"},{"role":"assistant"}]`, chatEngine{cuts: cut}},
		{"finish reason lost", engine.VLLM, limited, chatEngine{cuts: map[int32]int{1: 9}}},
		{"usage lost", engine.VLLM, limited, chatEngine{cuts: map[int32]int{1: 10}}},
	} {
		got := c.pod.run(t, c.engine, resume.OpenAI(), c.body)
		if !ending.MatchString(got) || strings.Count(got, "data:") != c.pod.cuts[1]+1 {
			t.Errorf("%s: got\n%s", c.name, got)
		}
	}
}

func TestAbortAfterRoleChunkIsAnHTTPError(t *testing.T) {
	pod := chatEngine{cuts: map[int32]int{1: 1, 2: 1}}
	if got := pod.run(t, engine.VLLM, resume.Profile{}, chatMessages); !strings.HasPrefix(got, `{"error"`) {
		t.Errorf("got %s", got)
	}
}
