package resume

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// responsesAPI is OpenAI's Responses API. Its blocks are the items of the response's output.
type responsesAPI struct{}

const sequenceNumber = "sequence_number"

func (responsesAPI) judge(name string, raw []byte) (why Reason, known bool) {
	switch name {
	case "instructions", "tools", "parallel_tool_calls", "max_tool_calls", "reasoning", "metadata", "client_metadata", "service_tier",
		"safety_identifier", "prompt_cache_retention", "prompt_cache_options", "chat_template_kwargs", streamOptions:
		return "", true
	case "previous_response_id", "conversation", "background", "store":
		return unless(isUnset(raw), ReasonState), true
	case "tool_choice":
		return unless(isEmpty(raw) || isFreeChoice(raw), ReasonTools), true
	case "text":
		o, _ := parseObject(raw)
		format, _ := parseObject(o.value("format"))
		plain := isEmpty(o.value("format")) || string(format.value("type")) == `"text"`
		return unless(plain && hasOnly(raw, "format", "verbosity"), ReasonStructured), true
	case "include":
		return unless(!bytes.Contains(raw, []byte("logprobs")), ReasonScores), true
	case "top_logprobs":
		return unless(isEmpty(raw) || string(raw) == "0", ReasonScores), true
	case "truncation":
		return unless(isEmpty(raw) || string(raw) == `"disabled"`, ReasonTokens), true
	default:
		return "", false
	}
}

// isUnset reports whether a value is absent, empty or false.
func isUnset(raw []byte) bool { return isEmpty(raw) || string(raw) == "false" }

// prefill appends the output as input items. vLLM continues a message whose status is incomplete, and llama.cpp takes
// the flags of a chat.
func (responsesAPI) prefill(prompt []byte, p prefill) []change {
	if prompt[0] == '"' {
		prompt = slices.Concat([]byte(`[{"role":"user","content":`), prompt, []byte("}]"))
	}
	if len(p.thought) > 0 {
		const item = `{"type":"reasoning","id":"rs_0","summary":[],"content":[%s]}`
		prompt = appended(prompt, fmt.Appendf(nil, item, contentPart(kindThought, p.thought)))
	}
	if p.answers {
		const item = `{"type":"message","id":"msg_0","role":"assistant","status":"incomplete","content":[%s]}`
		prompt = appended(prompt, fmt.Appendf(nil, item, contentPart(kindText, p.text)))
	}
	return append([]change{{"input", prompt}, {"store", []byte("false")}}, continueFlags...)
}

// contentPart returns the only element of an item's content.
func contentPart(kind blockKind, text []byte) []byte {
	if kind == kindThought {
		return fmt.Appendf(nil, `{"type":"reasoning_text","text":%s}`, quoted(text))
	}
	return fmt.Appendf(nil, `{"type":"output_text","text":%s,"annotations":[],"logprobs":[]}`, quoted(text))
}

func (responsesAPI) read(kind []byte, o object) step {
	st := step{key: o.value("item_id"), index: o.value("output_index")}
	if n, _ := asCount(o.value("content_index")); n > 0 {
		return st
	}
	switch string(kind) {
	case "response.created", "response.queued", "response.in_progress":
		st.role = roleBegin
	case "response.output_item.added":
		st.role = roleOpen
		st.readItem(o.value("item"))
	case "response.output_item.done":
		st.role = roleClose
		st.readItem(o.value("item"))
	case "response.output_text.delta":
		st.readText(kindText, o.value("delta"))
	case "response.reasoning_text.delta":
		st.readText(kindThought, o.value("delta"))
	case "response.function_call_arguments.delta", "response.custom_tool_call_input.delta":
		st.role, st.kind = roleDelta, kindCall
	case "response.content_part.added", "response.content_part.done", "response.reasoning_part.added", "response.reasoning_part.done",
		"response.output_text.done", "response.reasoning_text.done",
		"response.function_call_arguments.done", "response.custom_tool_call_input.done":
		st.role = roleDetail
	case "response.completed":
		response, _ := parseObject(o.value("response"))
		st.role, st.aborted = roleEnd, string(response.value("status")) == `"cancelled"`
	case "response.incomplete", "response.failed", "response.cancelled":
		st.role = roleEnd
	}
	return st
}

func (st *step) readItem(raw []byte) {
	item, _ := parseObject(raw)
	if st.item, st.key = raw, item.value("id"); st.key == nil {
		st.key = item.value("call_id") // llama.cpp's calls have no other ID
	}
	switch kind := string(item.value("type")); {
	case kind == `"function_call"`, kind == `"custom_tool_call"`:
		st.kind = kindCall
	case st.role == roleOpen && !isEmpty(item.value("content")):
	case kind == `"reasoning"`:
		st.kind = kindThought
	case kind == `"message"`:
		st.kind = kindText
	}
}

// looksAborted reports whether an event has a response that claims to be completed, but cannot be whole. deltas is the
// number of its events with text or reasoning. The token that ends a response has no delta, so a whole response has
// more tokens than that.
func looksAborted(o object, deltas int) bool {
	var response struct {
		Status string `json:"status"`
		Output []struct {
			Arguments string `json:"arguments"`
		} `json:"output"`
		Usage struct {
			Input  int `json:"input_tokens"`
			Output int `json:"output_tokens"`
		} `json:"usage"`
	}
	if json.Unmarshal(o.value("response"), &response) != nil || response.Status != "completed" {
		return false
	}
	items := response.Output
	return response.Usage.Input > 0 && response.Usage.Output <= deltas || len(items) > 0 && endsInString(items[len(items)-1].Arguments)
}

// endsInString reports whether text is JSON that is valid up to its end, which is inside a string.
func endsInString(text string) bool {
	ends := func(text string) bool {
		return errors.Is(json.NewDecoder(strings.NewReader(text)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
	}
	return ends(text) && ends(text+"nx") // these letters are valid only in a string, also after a backslash
}

// identity returns the members of an event's response that a continuation would have other values for.
func identity(o object) (members []change) {
	response, _ := parseObject(o.value("response"))
	for _, name := range []string{"id", "created_at", "max_output_tokens", "store"} {
		if raw := response.value(name); raw != nil && len(raw) <= maxFrame {
			members = append(members, change{name, bytes.Clone(raw)})
		}
	}
	return members
}

func (responsesAPI) extend(_ object, _ *block, text string) change {
	return change{"delta", appendQuoted(nil, text)}
}

func (responsesAPI) closing(b *block, status string) [][]byte {
	const place = `"item_id":"","output_index":0,"content_index":0,"sequence_number":0`
	part := contentPart(b.kind, b.text)
	item, _ := parseObject(b.item)
	b.item = item.with(change{"content", list([][]byte{part})}, change{"status", appendQuoted(nil, cmp.Or(status, "completed"))})
	textDone := `{"type":"response.output_text.done",` + place + `,"text":%s,"logprobs":[]}`
	if b.kind == kindThought {
		textDone = `{"type":"response.reasoning_text.done",` + place + `,"text":%s}`
	}
	return [][]byte{
		fmt.Appendf(nil, textDone, quoted(b.text)),
		fmt.Appendf(nil, `{"type":"response.content_part.done",`+place+`,"part":%s}`, part),
		fmt.Appendf(nil, `{"type":"response.output_item.done","output_index":0,"sequence_number":0,"item":%s}`, b.item),
	}
}

func (responsesAPI) ending(s *Session, o object) ([]change, bool) {
	response, ok := parseObject(o.value("response"))
	if !ok {
		return nil, false
	}
	var items [][]byte
	for _, b := range s.blocks.list {
		if b.item != nil {
			items = append(items, b.item)
		}
	}
	changes := append(slices.Clone(s.blocks.identity), change{"output", list(items)})
	if usage, ok := parseObject(response.value("usage")); ok {
		changes = append(changes, change{"usage", s.wholeUsage(usage, "input_tokens", "output_tokens")})
	}
	return []change{{"response", response.with(changes...)}}, true
}

// failure adds an "error" member, which the API's error event lacks, because OpenAI's SDKs raise an exception only
// for that.
func (responsesAPI) failure(cause string, sequence int) []byte {
	const format = `{"type":"error","code":"stream_interrupted","message":%s,"param":null,"sequence_number":%d,"error":%s}`
	return fmt.Appendf(nil, format, appendQuoted(nil, cause), sequence, openAIError(cause))
}
