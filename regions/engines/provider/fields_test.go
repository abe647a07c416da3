package provider

import (
	"io"
	"strings"
	"testing"
)

func TestWriteBody(t *testing.T) {
	for _, c := range []struct {
		preset     string
		isChat     bool
		body, want string
	}{
		{"", true, " { } \n", ``},
		{"", true, `{"":1}`, `,"":1`},
		{"", true, `{"top_k":1,"model":"m","user":"u","seed":2}`, `,"top_k":1,"random_seed":2`},
		{"compatible", true, `{"top\u005fk":1,"max_tokens":2,"tools":[{"top_k":1}]}`, `,"max_tokens":2,"tools":[{"top_k":1}]`},
		{"openai", true, `{"chat_template_kwargs":{"a":"}"},"max_tokens":2,"guided_json":{}}`, `,"max_completion_tokens":2,"guided_json":{}`},
		{"openai", false, `{"max_tokens":2,"top_k":1}`, `,"max_tokens":2`},
		{"azure", true, `{"max_completion_tokens":null,"max_tokens":2}`, `,"max_completion_tokens":2`},
		{"azure", true, `{"max_completion_tokens":1,"max_tokens":2}`, `,"max_completion_tokens":1`},
	} {
		p := &provider{Config: config("a")}
		p.Preset = c.preset
		p.Drop = []string{"user"}
		p.Rename = map[string]string{"seed": "random_seed"}
		claim := &Claim{choice: &choice{provider: p, model: "llama"}}
		var got strings.Builder
		err := claim.WriteBody(&got, io.NewSectionReader(strings.NewReader(c.body), 0, int64(len(c.body))), c.isChat)
		if err != nil || got.String() != `{"model":"big"`+c.want+"}" {
			t.Errorf("%s: %s becomes %s, %v", c.preset, c.body, &got, err)
		}
	}
}

func TestFieldsThatShapeTheResponseStay(t *testing.T) {
	for want, configs := range map[string][]Config{
		"":       {presets["openai"], presets["azure"], presets["compatible"]},
		"preset": {{Preset: "OpenAI"}},
		"drop":   {{Drop: []string{"tools"}}, {Drop: []string{"response_format"}}, {Drop: []string{"guided_json"}}, {Drop: []string{"max_tokens"}}},
		"rename": {{Rename: map[string]string{"tools": "x"}}, {Rename: map[string]string{"x": "model"}}, {Rename: map[string]string{"x": ""}}},
	} {
		for _, c := range configs {
			if got, err := c.validateFields(); got != want {
				t.Errorf("%+v: %q, %v", c, got, err)
			}
		}
	}
}
