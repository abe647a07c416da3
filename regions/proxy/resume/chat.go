package resume

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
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
	case !r.dialect.chat:
		return false
	}
	switch name {
	case chatLimit, "tools", "parallel_tool_calls", "metadata", "store", "service_tier",
		"safety_identifier", "reasoning_effort", "chat_template_kwargs":
		return true
	case "tool_choice":
		return isFreeChoice(raw)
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

// isFreeChoice reports whether a tool choice leaves the output unconstrained.
func isFreeChoice(raw []byte) bool { return string(raw) == `"auto"` || string(raw) == `"none"` }

// readMessages checks that an assistant message can be appended to the chat.
// That is impossible if the last message is already the assistant's: some
// engines continue such a message, and others answer it.
func (r *request) readMessages() {
	responses := r.dialect == Responses().dialect
	if responses && len(r.prompt) > 0 && r.prompt[0] == '"' {
		return
	}
	var messages []struct {
		Role string `json:"role"`
		Type any    `json:"type"`
	}
	if json.Unmarshal(r.prompt, &messages) != nil || len(messages) == 0 {
		r.refuse(ReasonPrompt, r.dialect.prompt, false)
		return
	}
	// An item without a role is the model's own, such as reasoning or a call, unless it is a tool's output.
	last := messages[len(messages)-1]
	if kind, _ := last.Type.(string); last.Role == "assistant" || responses && last.Role == "" && !strings.HasSuffix(kind, "_output") {
		r.refuse(ReasonPrompt, r.dialect.prompt, false)
	}
}

// prefill is output that the next pod gets as the end of its prompt. The zero value is none.
type prefill struct {
	thought, text []byte
	answers       bool // the reasoning, if any, has ended; text may still be empty
}

func (p prefill) isEmpty() bool { return !p.answers && len(p.thought) == 0 }

// last returns the part that the model continues.
func (p prefill) last() []byte {
	if p.answers {
		return p.text
	}
	return p.thought
}

// continueFlags make a chat template leave the final message open.
var continueFlags = []change{{"continue_final_message", []byte("true")}, {"add_generation_prompt", []byte("false")}}

// The names of a chat's reasoning. llama.cpp and SGLang use the second, and vLLM has used both.
const reasoning, reasoningContent = "reasoning", "reasoning_content"

// prefill returns the changes to the request that make the model continue p.
func (r *request) prefill(p prefill) []change {
	if p.answers { // parsers leave the line break before the end of the reasoning in it, and templates add it again
		p.thought = bytes.TrimSuffix(p.thought, []byte("\n"))
	}
	switch {
	case p.isEmpty():
		return nil
	case r.dialect.blocks != nil:
		return r.dialect.blocks.prefill(r.prompt, p)
	case !r.dialect.chat:
		open := bytes.Clone(r.prompt[:len(r.prompt)-1])
		return []change{{r.dialect.prompt, append(appendEscaped(open, string(p.text)), '"')}}
	}
	message := append([]byte(`{"role":"assistant","content":`), quoted(p.text)...)
	if len(p.thought) > 0 {
		thought := quoted(p.thought)
		message = slices.Concat(message, []byte(`,"`+reasoning+`":`), thought, []byte(`,"`+reasoningContent+`":`), thought)
	}
	return append([]change{{r.dialect.prompt, appended(r.prompt, append(message, '}'))}}, continueFlags...)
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
		case (name == reasoning || name == reasoningContent) && value[0] == '"':
			if a.thought == "" {
				a.thought = decode(value)
			}
		case a.other == "":
			a.other = ReasonEvent
		}
	}
	return ok
}

// replaceThought returns the changes that replace the reasoning in a chat chunk.
func (a decodedEvent) replaceThought(thought string) (changes []change) {
	for _, name := range []string{reasoning, reasoningContent} {
		if !isEmpty(a.delta.value(name)) {
			changes = append(changes, change{name, appendQuoted(nil, thought)})
		}
	}
	return changes
}

// intoDelta adapts changes to a chat choice: it moves those to the role and the output
// into the choice's "delta" object.
func (a decodedEvent) intoDelta(changes []change) (choice []change) {
	var delta []change
	for _, c := range changes {
		if c.name == "content" || c.name == "role" || c.name == reasoning || c.name == reasoningContent {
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
