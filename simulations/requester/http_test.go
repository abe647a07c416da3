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
