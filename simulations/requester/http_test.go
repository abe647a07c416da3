package requester

import (
	"strings"
	"testing"
)

func TestReadBody(t *testing.T) {
	const tritonEvent, openAIEvent = `data: {"text_output":" a"}` + "\n\n", `data: {"choices":[{"text":" a"}]}` + "\n\n"
	for name, c := range map[string]struct {
		body, text string
		failed     bool
	}{
		"one object":            {body: `{"text_output":" a b"}`, text: " a b"},
		"comments and the end":  {body: openAIEvent + ": keep-alive\n" + openAIEvent + "data: [DONE]\n\n", text: " a a"},
		"Triton's error":        {body: tritonEvent + `data: {"error":"dead"}`, text: " a", failed: true},
		"Triton's interruption": {body: tritonEvent + `data: {"error":"lost","code":"stream_interrupted"}`, text: " a", failed: true},
		"OpenAI's interruption": {body: openAIEvent + `data: {"error":{"code":"stream_interrupted"}}`, text: " a", failed: true},
		"half an event":         {body: tritonEvent + `data: {"text_`, text: " a", failed: true},
	} {
		var got Response
		err := got.readBody(Request{}, strings.NewReader(c.body))
		if got.Text != c.text || (err != nil) != c.failed {
			t.Errorf("%s: got %+v and error %v", name, got, err)
		}
	}
}

func TestEveryKindOfOutputCounts(t *testing.T) {
	const opening = `data: {"choices":[{"delta":{"role":"assistant","content":"","tool_calls":[]}}]}` + "\n\nid: 1\n"
	for event, want := range map[string]struct{ arrivals, tokens int }{
		`{"choices":[{"delta":{"content":"a"}}]}`:                                 {1, 1},
		`{"choices":[{"delta":{"reasoning":"a"}}]}`:                               {1, 1},
		`{"choices":[{"delta":{"content":null,"reasoning_content":"a"}}]}`:        {1, 1},
		`{"choices":[{"delta":{"content":[{"type":"text","text":"a"}]}}]}`:        {1, 1},
		`{"choices":[{"delta":{"tool_calls":[{"function":{"arguments":"{"}}]}}]}`: {1, 1},
		`{"type":"response.reasoning_text.delta","delta":"a"}`:                    {1, 1},
		`{"delta":{"type":"thinking_delta","thinking":"a"}}`:                      {1, 1},
		`{"delta":{"stop_reason":"end_turn"}}`:                                    {0, 0},
		`{"choices":[],"usage":{"completion_tokens":7}}`:                          {0, 7},
		`{"choices":[{"delta":{"content":"a b c"},"finish_reason":"length"}]}`:    {1, 100},
	} {
		var got Response
		var arrivals int
		err := got.readBody(Request{Tokens: 100, OnText: func() { arrivals++ }}, strings.NewReader(opening+"data:"+event))
		if err != nil || arrivals != want.arrivals || got.Tokens != want.tokens {
			t.Errorf("%s: %d arrivals, %d tokens and error %v, want %+v", event, arrivals, got.Tokens, err, want)
		}
	}
}
