package resume

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// chatLimit is the parameter that replaces max_tokens in newer chat requests.
const chatLimit = "max_completion_tokens"

// readOpenAI handles OpenAI parameters that need more than a lookup in the parameter table. It
// returns false if the caller must still look the parameter up.
func (r *request) readOpenAI(name string, raw []byte) bool {
	switch {
	case name == streamOptions:
		o, ok := parseObject(raw)
		for _, m := range o.members {
			ok = ok && (m.name() == "include_usage" || m.name() == "continuous_usage_stats" || m.name() == "include_obfuscation")
		}
		if !ok && !isEmpty(raw) {
			r.refuse(ReasonUnknown, name, false)
		}
		r.usage = string(o.value("include_usage")) == "true"
		r.running = r.usage && string(o.value(continuousUsage)) == "true"
		return true
	case name == "temperature":
		t, err := strconv.ParseFloat(string(raw), 64)
		r.greedy = err == nil && t == 0
		return false
	case !r.dialect.chat:
		return false
	}
	switch name {
	case chatLimit, "tools", "parallel_tool_calls", "metadata", "store", "service_tier",
		"safety_identifier", "reasoning_effort", "chat_template_kwargs":
		return true
	case "tool_choice":
		return string(raw) == `"auto"` || string(raw) == `"none"`
	case "logprobs":
		return string(raw) == "false"
	case "top_logprobs":
		return isEmpty(raw)
	case "response_format":
		o, _ := parseObject(raw)
		return string(o.value("type")) == `"text"`
	}
	return false
}

// readMessages checks that an assistant message can be appended to the chat.
// That is impossible if the last message is already the assistant's: some
// engines continue such a message, and others answer it.
func (r *request) readMessages() {
	var messages []struct {
		Role string `json:"role"`
	}
	if json.Unmarshal(r.prompt, &messages) != nil || len(messages) == 0 || messages[len(messages)-1].Role == "assistant" {
		r.refuse(ReasonPrompt, r.dialect.prompt, false)
	}
}

// prefill returns the changes to the request that make the model continue after
// text.
func (r *request) prefill(text []byte) []change {
	open := bytes.Clone(r.prompt[:len(r.prompt)-1])
	switch {
	case len(text) == 0:
		return nil
	case !r.dialect.chat:
		return []change{{r.dialect.prompt, append(appendEscaped(open, string(text)), '"')}}
	}
	messages := appendQuoted(append(open, `,{"role":"assistant","content":`...), string(text))
	return []change{
		{r.dialect.prompt, append(messages, "}]"...)},
		{"continue_final_message", []byte("true")},
		{"add_generation_prompt", []byte("false")},
	}
}

// readDelta reads the delta of a chat chunk.
func (a *decodedEvent) readDelta(raw []byte, index []member) (ok bool) {
	if a.delta, ok = indexObject(raw, index); !ok {
		return false
	}
	for _, m := range a.delta.members {
		switch value, name := raw[m.at:m.to], string(m.key); {
		case isEmpty(value), name == "role":
		case name == "content":
			a.text, ok = asString(value)
		case name == "tool_calls":
			a.other = ReasonTools
		case name == "reasoning", name == "reasoning_content":
			a.other = ReasonReasoning
		default:
			a.other = ReasonEvent
		}
	}
	return ok
}

// intoDelta adapts changes to a chat choice: it moves changes to "content" and
// "role" into the choice's "delta" object.
func (a decodedEvent) intoDelta(changes []change) (choice []change) {
	var delta []change
	for _, c := range changes {
		if c.name == "content" || c.name == "role" {
			delta = append(delta, c)
		} else {
			choice = append(choice, c)
		}
	}
	return append(choice, change{"delta", a.delta.with(delta...)})
}

// isEmpty reports whether a raw value is absent, null or empty.
func isEmpty(raw []byte) bool {
	switch string(raw) {
	case "", "null", `""`, "[]", "{}":
		return true
	default:
		return false
	}
}
