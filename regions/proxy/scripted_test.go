package proxy_test

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// take is a recorded stream of llama.cpp b9222 or vLLM 0.35.0 with the model of `make test-resume`, which reasons,
// answers and calls two tools. Thought and Text are the output that was in the request.
type take struct{ Thought, Text, Stream string }

// takes returns the recordings by engine and path, in the order of their output.
var takes = sync.OnceValue(func() (all map[string][]take) {
	file, err := os.Open("testdata/scripted.json.gz")
	if err != nil {
		panic(err)
	}
	defer file.Close()
	z, err := gzip.NewReader(file)
	if err == nil {
		err = json.NewDecoder(z).Decode(&all)
	}
	if err != nil {
		panic(err)
	}
	return all
})

const (
	messagesURL  = "/v1/messages"
	responsesURL = "/v1/responses"

	scriptedInput, scriptedOutput = 40, 75 // tokens
)

// scriptedRequest returns a request for a path, with further members.
func scriptedRequest(path, members string) string {
	return `{"model":"llama","stream":true,` + members + map[string]string{
		chatURL:      chatMessages + `,"max_tokens":200,"stream_options":{"include_usage":true}}`,
		messagesURL:  chatMessages + `,"max_tokens":200,"system":"Be brief.","thinking":{"type":"adaptive"}}`,
		responsesURL: `"input":"go","max_output_tokens":200,"include":["reasoning.encrypted_content"]}`,
	}[path]
}

// scripted is an engine that responds with recordings. To continue other output than a recording did, it takes the
// nearest earlier one and drops the deltas in between. It counts each recorded delta as a token.
type scripted struct {
	engine, path string
	dropsThought bool // its template leaves out the reasoning of the final message
	closes       bool // it answers a final assistant message instead of continuing it
}

func (s scripted) takes() []take { return takes()[s.engine+" "+s.path] }

func (s scripted) whole() string { return s.takes()[0].Stream }

// prefillOf returns the output at the end of a request's prompt. answers is false if that is unfinished reasoning.
func (s scripted) prefillOf(body []byte) (thought, text string, answers, found bool) {
	type message struct {
		Role, Type, Reasoning string
		Content               json.RawMessage
	}
	var q struct {
		Messages []message
		Input    json.RawMessage
	}
	_ = json.Unmarshal(body, &q)
	_ = json.Unmarshal(q.Input, &q.Messages)
	for _, m := range q.Messages {
		if m.Role != "assistant" && m.Type != "reasoning" {
			continue
		}
		var parts []struct{ Type, Text, Thinking string }
		if found = true; json.Unmarshal(m.Content, &parts) != nil {
			_ = json.Unmarshal(m.Content, &text)
			thought = m.Reasoning
		}
		for _, part := range parts {
			if part.Type == "thinking" || part.Type == "reasoning_text" {
				thought = part.Text + part.Thinking
			} else {
				text = part.Text
			}
		}
	}
	return thought, text, found && (text != "" || s.engine == engine.VLLM), found
}

// tokens returns the number of tokens in output, where any that is not part of the script is a character.
func (s scripted) tokens(thought, text string) (n int) {
	for _, event := range splitEvents(s.whole()) {
		e, _ := parseEvent(event)
		if rest, ok := strings.CutPrefix(thought, e.thought); ok && e.thought != "" {
			thought, n = rest, n+1
		}
		if rest, ok := strings.CutPrefix(text, e.text); ok && e.text != "" {
			text, n = rest, n+1
		}
	}
	return n + len(thought) + len(text)
}

var tokenCount = regexp.MustCompile(`"(prompt_tokens|input_tokens|cache_read_input_tokens|completion_tokens|output_tokens|total_tokens)":[0-9]+`)

// respond returns the events of the response to a request.
func (s scripted) respond(body []byte) (events []string) {
	thought, text, answers, found := s.prefillOf(body)
	if !found {
		return splitEvents(s.whole())
	}
	if answers && thought != "" {
		thought += "\n"
	}
	added := 1 + s.tokens(thought, text) // with the mark that opens the reasoning
	if s.dropsThought {
		added = 1 + s.tokens("", text)
	}
	if answers {
		added++
	}
	from := s.takes()[0]
	for _, t := range s.takes() {
		if strings.HasPrefix(thought, t.Thought) && strings.HasPrefix(text, t.Text) || answers && text == "" && t.Text == "\n\n" {
			from = t
		}
	}
	if s.closes {
		from, thought, text, added = s.takes()[0], "", "", added+5
	}
	thought, text = strings.TrimPrefix(thought, from.Thought), strings.TrimPrefix(text, from.Text)
	for _, event := range splitEvents(from.Stream) {
		switch e, _ := parseEvent(event); {
		case thought != "" && e.thought != "":
			thought = thought[min(len(thought), len(e.thought)):]
		case text != "" && e.text != "":
			text = text[min(len(text), len(e.text)):]
		case !strings.Contains(event, `"usage":{`):
			events = append(events, event)
		default:
			events = append(events, tokenCount.ReplaceAllStringFunc(event, func(member string) string {
				name, n, _ := strings.Cut(member, ":")
				switch {
				case strings.Contains(name, "cache"), n == "0":
					return name + ":0"
				case strings.Contains(name, "total"):
					return fmt.Sprintf("%s:%d", name, scriptedInput+scriptedOutput)
				case strings.Contains(name, "prompt"), strings.Contains(name, "input"):
					return fmt.Sprintf("%s:%d", name, scriptedInput+added)
				default:
					return fmt.Sprintf("%s:%d", name, scriptedOutput-added)
				}
			}))
		}
	}
	return events
}

// pod returns a handler that loses its connection after so many events of its first response, unless that is 0.
func (s scripted) pod(cut int) http.HandlerFunc {
	serve := func(cut int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			events := s.respond(body)
			w.Header().Set("Content-Type", "text/event-stream")
			_, _ = io.WriteString(w, strings.Join(events[:cmp.Or(cut, len(events))], ""))
			if cut > 0 {
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
		}
	}
	return firstThen(1, serve(cut), serve(0))
}

// eventsBefore returns the number of events that precede the first one with mark.
func (s scripted) eventsBefore(mark string) int {
	before, _, _ := strings.Cut(s.whole(), mark)
	return strings.Count(before, "\n\n")
}

var wholes sync.Map // from a stream to what is assembled from it

// uncut returns what a client makes of the whole recording.
func (s scripted) uncut(t *testing.T) assembled {
	t.Helper()
	if all, ok := wholes.Load(s.whole()); ok {
		return all.(assembled)
	}
	all, err := assemble(s.whole())
	if err != nil || all.Input != scriptedInput || all.Output != scriptedOutput || all.Thought == "" || all.Text == "" || all.Calls == "" {
		t.Fatalf("the recording gives %+v, %v", all, err)
	}
	wholes.Store(s.whole(), all)
	return all
}

// forEachScripted runs a test for each engine and API.
func forEachScripted(t *testing.T, test func(*testing.T, scripted)) {
	for _, name := range []string{engine.LlamaCPP, engine.VLLM} {
		for _, path := range []string{chatURL, messagesURL, responsesURL} {
			t.Run(name+path, func(t *testing.T) {
				t.Parallel()
				test(t, scripted{engine: name, path: path})
			})
		}
	}
}
