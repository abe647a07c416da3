package proxy_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// assembled is what a strict client makes of a stream of chat chunks, Messages events or Responses events.
type assembled struct {
	Thought, Text string
	Calls         string // names and arguments
	Ending        string
	Input, Output int
	Interrupted   bool // it ended with the typed error
}

// wireEvent has the members of all three APIs' events.
type wireEvent struct {
	thought, text string // the output that it adds

	ID, Type, Text string
	Error          *struct{ Code, Type string }
	Sequence       *int `json:"sequence_number"`
	Index          *int
	OutputIndex    *int   `json:"output_index"`
	ItemID         string `json:"item_id"`
	Delta          json.RawMessage
	Usage          wireUsage
	Block          wireItem `json:"content_block"`
	Item, Part     wireItem
	Message        json.RawMessage
	Response       struct {
		ID, Status string
		Limit      int `json:"max_output_tokens"`
		Output     []wireItem
		Usage      wireUsage
	}
	Choices []struct {
		Finish string `json:"finish_reason"`
		Delta  wireDelta
	}
}

type wireItem struct {
	ID, Type, Name, Arguments, Text string
	CallID                          string `json:"call_id"`
	Content                         []struct{ Text string }
}

type wireDelta struct {
	Type, Role, Content, Reasoning, Text, Thinking string
	ReasoningContent                               string `json:"reasoning_content"`
	JSON                                           string `json:"partial_json"`
	Stop                                           string `json:"stop_reason"`
	Calls                                          []struct {
		Function struct{ Name, Arguments string }
	} `json:"tool_calls"`
}

type wireUsage struct {
	Prompt     int `json:"prompt_tokens"`
	Completion int `json:"completion_tokens"`
	Input      int `json:"input_tokens"`
	Cached     int `json:"cache_read_input_tokens"`
	Output     int `json:"output_tokens"`
}

var knownEvents sync.Map // saves parsing the same events for every cut

// parseEvent returns an event's data. It checks that the event's name, if any, is its type.
func parseEvent(event string) (e wireEvent, err error) {
	if known, ok := knownEvents.Load(event); ok {
		return *known.(*wireEvent), nil
	}
	name, data, _ := strings.Cut(strings.TrimSpace(event), "data: ")
	if data == "[DONE]" {
		return wireEvent{Type: data}, nil
	}
	if err = json.Unmarshal([]byte(data), &e); err == nil && strings.TrimSpace(strings.TrimPrefix(name, "event:")) != e.Type {
		err = errors.New("its name is not its type")
	}
	if e.thought, e.text = e.readOutput(); err == nil {
		knownEvents.Store(event, &e)
	}
	return e, err
}

func (e wireEvent) readOutput() (thought, text string) {
	var delta wireDelta
	switch {
	case len(e.Choices) > 0:
		delta = e.Choices[0].Delta
	case e.Type == "response.reasoning_text.delta":
		_ = json.Unmarshal(e.Delta, &thought)
	case e.Type == "response.output_text.delta":
		_ = json.Unmarshal(e.Delta, &text)
	default:
		_ = json.Unmarshal(e.Delta, &delta)
	}
	return cmp.Or(thought, delta.Reasoning, delta.ReasoningContent, delta.Thinking), cmp.Or(text, delta.Content, delta.Text)
}

// assembler checks the structure of a stream while it builds the result.
type assembler struct {
	assembled
	id     string
	limit  int
	blocks []*assembledBlock
	ended  bool
}

type assembledBlock struct {
	id, kind, content string
	closed            bool
}

func assemble(stream string) (assembled, error) {
	var a assembler
	for n, event := range slices.DeleteFunc(splitEvents(stream), func(event string) bool { return event[0] == ':' }) {
		e, err := parseEvent(event)
		switch {
		case err != nil:
		case a.ended:
			err = errors.New("it follows the end")
		case e.Sequence != nil && *e.Sequence != n:
			err = fmt.Errorf("its sequence number is not %d", n)
		default:
			err = a.add(e)
		}
		if err != nil {
			return a.assembled, fmt.Errorf("event %q: %w", event, err)
		}
	}
	if !a.ended {
		return a.assembled, errors.New("the stream has no end")
	}
	return a.assembled, nil
}

func splitEvents(stream string) []string {
	return slices.DeleteFunc(strings.SplitAfter(stream, "\n\n"), func(event string) bool { return event == "" })
}

func (a *assembler) add(e wireEvent) error {
	a.Thought, a.Text = a.Thought+e.thought, a.Text+e.text
	switch {
	case e.Error != nil:
		a.ended, a.Interrupted = true, true
		return want("error code", e.Error.Code, "stream_interrupted")
	case e.Type == "", e.Type == "[DONE]":
		return a.addChunk(e)
	case strings.HasPrefix(e.Type, "response."):
		return a.addResponseEvent(e)
	default:
		return a.addMessageEvent(e)
	}
}

func want[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s is %v, want %v", what, got, want)
	}
	return nil
}

func (a *assembler) addChunk(e wireEvent) error {
	if a.ended = e.Type != ""; a.ended {
		return nil
	}
	a.Input, a.Output = e.Usage.Prompt, e.Usage.Completion
	for _, choice := range e.Choices {
		if choice.Delta.Role != "" && a.id != "" {
			return errors.New("it repeats the role")
		}
		a.Ending += choice.Finish
		for _, call := range choice.Delta.Calls {
			a.Calls += call.Function.Name + call.Function.Arguments
		}
	}
	a.id = cmp.Or(a.id, e.ID)
	return want("the ID", e.ID, a.id)
}

// open returns the open block at an index.
func (a *assembler) open(index int) (*assembledBlock, error) {
	if index < 0 || index >= len(a.blocks) || a.blocks[index].closed {
		return new(assembledBlock), fmt.Errorf("block %d is not open", index)
	}
	return a.blocks[index], nil
}

func (a *assembler) end() error {
	a.ended = true
	return want("the first open block", slices.IndexFunc(a.blocks, func(b *assembledBlock) bool { return !b.closed }), -1)
}

func (a *assembler) addMessageEvent(e wireEvent) error {
	var delta wireDelta
	_ = json.Unmarshal(e.Delta, &delta)
	switch e.Type {
	case "message_start":
		var message struct{ Usage wireUsage }
		_ = json.Unmarshal(e.Message, &message)
		earlier := a.Input
		a.Input = message.Usage.Input + message.Usage.Cached
		return want("the input of an earlier start", earlier, 0)
	case "content_block_start":
		a.blocks, a.Calls = append(a.blocks, &assembledBlock{kind: e.Block.Type}), a.Calls+e.Block.Name
		return want("the index", *e.Index, len(a.blocks)-1)
	case "content_block_delta":
		b, err := a.open(*e.Index)
		a.Calls += delta.JSON
		kinds := map[string]string{"text_delta": "text", "thinking_delta": "thinking", "signature_delta": "thinking", "input_json_delta": "tool_use"}
		return cmp.Or(err, want("the block's type", b.kind, kinds[delta.Type]))
	case "content_block_stop":
		b, err := a.open(*e.Index)
		b.closed = true
		return err
	case "message_delta":
		a.Ending, a.Input, a.Output = a.Ending+delta.Stop, cmp.Or(e.Usage.Input+e.Usage.Cached, a.Input), e.Usage.Output
		return nil
	default:
		return a.end()
	}
}

func (i wireItem) key() string { return cmp.Or(i.ID, i.CallID) }

func (i wireItem) content() (all string) {
	for _, part := range i.Content {
		all += part.Text
	}
	return all + i.Arguments
}

func (a *assembler) addResponseEvent(e wireEvent) error {
	if r := e.Response; r.ID != "" {
		a.id, a.limit = cmp.Or(a.id, r.ID), cmp.Or(a.limit, r.Limit)
		err := cmp.Or(want("the ID", r.ID, a.id), want("the limit", r.Limit, a.limit), want("the number of items", len(r.Output), len(a.blocks)))
		if err != nil || r.Status == "in_progress" {
			return err
		}
		for i, item := range r.Output {
			err = cmp.Or(err, want("an item", assembledBlock{item.key(), item.Type, item.content(), true}, *a.blocks[i]))
		}
		a.Ending, a.Input, a.Output = r.Status, r.Usage.Input, r.Usage.Output
		return cmp.Or(err, a.end())
	}
	id := cmp.Or(e.ItemID, e.Item.key())
	if e.Type == "response.output_item.added" {
		a.blocks, a.Calls = append(a.blocks, &assembledBlock{id: id, kind: e.Item.Type}), a.Calls+e.Item.Name
	}
	index := slices.IndexFunc(a.blocks, func(b *assembledBlock) bool { return b.id == id })
	b, err := a.open(index)
	if e.OutputIndex != nil {
		err = cmp.Or(err, want("the index", *e.OutputIndex, index))
	}
	switch {
	case strings.HasSuffix(e.Type, ".delta"):
		var delta string
		_ = json.Unmarshal(e.Delta, &delta)
		if b.content += delta; b.kind == "function_call" {
			a.Calls += delta
		}
	case strings.HasSuffix(e.Type, ".done") && e.Type != "response.function_call_arguments.done":
		b.closed = e.Type == "response.output_item.done"
		err = cmp.Or(err, want("the accumulated content", e.Text+e.Part.Text+e.Item.content(), b.content))
	}
	return err
}
