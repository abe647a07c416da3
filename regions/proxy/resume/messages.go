package resume

import (
	"fmt"
	"slices"
)

// messagesAPI is Anthropic's Messages API.
type messagesAPI struct{}

func (messagesAPI) judge(name string, raw []byte) (why Reason, known bool) {
	switch name {
	case "system", "tools", "thinking", "metadata", "service_tier", "cache_control", "context_management", "chat_template_kwargs":
		return "", true
	case "tool_choice":
		o, _ := parseObject(raw)
		return unless(isEmpty(raw) || isFreeChoice(o.value("type")), ReasonTools), true
	case "output_config":
		return unless(hasOnly(raw, "effort"), ReasonStructured), true
	default:
		return "", false
	}
}

// prefill appends an assistant message, which an engine that follows the API continues.
func (messagesAPI) prefill(prompt []byte, p prefill) []change {
	var content [][]byte
	if len(p.thought) > 0 {
		content = append(content, fmt.Appendf(nil, `{"type":"thinking","thinking":%s,"signature":""}`, quoted(p.thought)))
	}
	if p.answers {
		content = append(content, fmt.Appendf(nil, `{"type":"text","text":%s}`, quoted(p.text)))
	}
	message := slices.Concat([]byte(`{"role":"assistant","content":`), list(content), []byte("}"))
	return []change{{"messages", appended(prompt, message)}}
}

func (messagesAPI) read(kind []byte, o object) step {
	st := step{key: o.value("index"), index: o.value("index")}
	switch string(kind) {
	case "message_start":
		st.role = roleBegin
	case "ping":
		st.role = rolePing
	case "content_block_start":
		st.role, st.kind = roleOpen, messagesBlock(o.value("content_block"))
	case "content_block_delta":
		st.readMessagesDelta(o.value("delta"))
	case "content_block_stop":
		st.role = roleClose
	case "message_delta":
		delta, _ := parseObject(o.value("delta"))
		st.role, st.aborted = roleSummary, string(delta.value("stop_reason")) == "null" // as vLLM ends an aborted message
	case "message_stop":
		st.role = roleEnd
	}
	return st
}

// messagesBlock returns the kind of a content block that has just been opened.
func messagesBlock(raw []byte) blockKind {
	switch o, _ := parseObject(raw); string(o.value("type")) {
	case `"tool_use"`:
		return kindCall
	case `"thinking"`:
		if isEmpty(o.value("thinking")) {
			return kindThought
		}
	case `"text"`:
		if isEmpty(o.value("text")) {
			return kindText
		}
	}
	return kindOther
}

func (st *step) readMessagesDelta(raw []byte) {
	var index [4]member
	switch delta, _ := indexObject(raw, index[:]); string(delta.value("type")) {
	case `"text_delta"`:
		st.readText(kindText, delta.value("text"))
	case `"thinking_delta"`:
		st.readText(kindThought, delta.value("thinking"))
	case `"signature_delta"`:
		st.role, st.kind = roleDetail, kindThought
	case `"input_json_delta"`:
		st.role, st.kind = roleDelta, kindCall
	}
}

// readText makes the step a delta with the given string.
func (st *step) readText(kind blockKind, raw []byte) {
	text, ok := asString(raw)
	switch {
	case !ok:
	case text == "":
		st.role, st.kind = roleDetail, kind
	default:
		st.role, st.kind, st.text = roleDelta, kind, text
	}
}

func (messagesAPI) extend(o object, b *block, text string) change {
	name := "text"
	if b.kind == kindThought {
		name = "thinking"
	}
	delta, _ := parseObject(o.value("delta"))
	return change{"delta", delta.with(change{name, appendQuoted(nil, text)})}
}

// closing signs reasoning as llama.cpp does. No engine that can continue it checks the signature.
func (messagesAPI) closing(b *block, _ string) [][]byte {
	stop := []byte(`{"type":"content_block_stop","index":0}`)
	if b.kind == kindThought {
		return [][]byte{[]byte(`{"type":"content_block_delta","index":0,"delta":{"type":"signature_delta","signature":""}}`), stop}
	}
	return [][]byte{stop}
}

// ending leaves out the input tokens, which the client has from the first pod's message_start.
func (messagesAPI) ending(s *Session, o object) ([]change, bool) {
	usage, ok := parseObject(o.value("usage"))
	if !ok {
		return nil, o.value("usage") == nil
	}
	generated, _ := asCount(usage.value("output_tokens"))
	return []change{{"usage", usage.with(
		change{"output_tokens", count(generated + s.kept.carried)},
		change{"input_tokens", nil}, change{"cache_read_input_tokens", nil}, change{"cache_creation_input_tokens", nil},
	)}}, true
}

func (messagesAPI) failure(cause string, _ int) []byte {
	const format = `{"type":"error","error":{"type":"api_error","message":%s,` + interrupted + `}}`
	return fmt.Appendf(nil, format, appendQuoted(nil, cause))
}
