package meter

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

var documents = map[string]usage.Tokens{
	` { "usage" : { "prompt_tokens" : 12 , "completion_tokens" : 3 } }`:                            {Input: 12, Output: 3},
	`{"a":"\"usage\":{\"prompt_tokens\":1}\\","usage":{"prompt_tokens":2}}`:                        {Input: 2},
	`{"usage":{"prompt_tokens":-5,"completion_tokens":1.5,"total_tokens":"7"}}`:                    {},
	`{"usage":{"prompt_tokens":99999999999999999999999}}`:                                          {},
	`{"usage":{"prompt_tokens":2,"prompt_tokens_details":{"cached_tokens":9}}}`:                    {Input: 2, Cached: 2},
	`{"usage":{"input_tokens":2},"metadata":{"usage":{"input_tokens":1}}}`:                         {Input: 2},
	`{"usage":[{"prompt_tokens":1}],"a":[[[[[[{"usage":{"prompt_tokens":1}}]]]]]]}`:                {},
	`{"usage":{"prompt_tokens":9,"completion_tokens":4},"timings":{"prompt_n":1,"predicted_n":2}}`: {Input: 9, Output: 4},
	`{"choices":[{"text":"12345"}],"usage":{"prompt_tokens":9,"completion_tokens":0}}`:             {Input: 9, Output: 2, Estimated: true},
	`{"usage":{"prompt_tokens":2}}{"usage":{"prompt_tokens":1}}`:                                   {Input: 2},
	`[{"usage":{"prompt_tokens":1}}]`:                                                              {},
	`{"usage` + strings.Repeat("x", 40) + `":{"prompt_tokens":1},"usage":{"completion_tokens":1}}`: {Output: 1},
}

func count(pieces ...string) usage.Tokens {
	var m Meter
	for _, p := range pieces {
		m.Body([]byte(p))
	}
	return m.Tokens()
}

func TestBody(t *testing.T) {
	for text, want := range documents {
		if got := count(text); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}

func TestPartsOfThePrompt(t *testing.T) {
	for _, events := range [][]string{
		// Ollama's own API
		{`{"prompt_eval_count":10,"prompt_eval_cached_count":8}`},
		// vLLM's Messages, whose prompt fills its last block
		{`{"message":{"usage":{"input_tokens":10}}}`, `{"usage":{"input_tokens":0,"cache_read_input_tokens":8,"cache_creation_input_tokens":2}}`},
		// placeholders
		{`{"usage":{"input_tokens":2,"cache_read_input_tokens":8}}`, `{"usage":{"input_tokens":0,"cache_read_input_tokens":0}}`},
		// vLLM's chat, canceled before the last chunk repeats the details
		{`{"usage":{"prompt_tokens":10,"prompt_tokens_details":{"cached_tokens":8}}}`, `{"usage":{"prompt_tokens":10,"prompt_tokens_details":{"cached_tokens":null}}}`},
		// LiteLLM in front of Anthropic's API
		{`{"usage":{"prompt_tokens":10,"cache_read_input_tokens":8,"cache_creation_input_tokens":1}}`},
		// llama.cpp
		{`{"timings":{"prompt_n":10,"cache_n":0}}`, `{"timings":{"prompt_n":2,"cache_n":8}}`},
	} {
		var m Meter
		for _, event := range events {
			m.Document([]byte(event))
		}
		if got := m.Tokens(); got != (usage.Tokens{Input: 10, Cached: 8}) {
			t.Errorf("%s: got %+v, want 8 of 10 tokens cached", events, got)
		}
	}
}

func TestOutputAfterAReportIsEstimated(t *testing.T) {
	var m Meter
	m.Document([]byte(`{"message":{"usage":{"input_tokens":7,"output_tokens":1}}}`))
	for range 4 {
		m.Event(5)
	}
	if got, want := m.Tokens(), (usage.Tokens{Input: 7, Output: 5, Estimated: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEventsWithManyTokensAreEstimatedBySize(t *testing.T) {
	for _, c := range []struct{ events, size, want int }{{3, 12, 3}, {100, 7, 100}, {10, 36, 90}} {
		var m Meter
		for range c.events {
			m.Event(c.size)
		}
		if got := m.Tokens().Output; got != int64(c.want) {
			t.Errorf("%d events of %d bytes: got %d tokens, want %d", c.events, c.size, got, c.want)
		}
	}
}

func TestScanDoesNotAllocate(t *testing.T) {
	var m Meter
	event := []byte(`{"choices":[{"text":"a"}],"usage":{"prompt_tokens":9,"completion_tokens":4}}`)
	if n := testing.AllocsPerRun(10, func() { m.Document(event) }); n != 0 {
		t.Errorf("got %v allocations per event, want none", n)
	}
}

// FuzzBody checks that read boundaries do not matter, and that the usage object of a valid response is
// found whatever precedes it.
func FuzzBody(f *testing.F) {
	for text := range documents {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		whole := count(text)
		bytewise := make([]string, len(text))
		for i := range len(text) {
			bytewise[i] = text[i : i+1]
		}
		if got := count(bytewise...); got != whole || min(got.Input, got.Cached, got.Output) < 0 {
			t.Errorf("got %+v byte by byte, and %+v at once", got, whole)
		}
		if got := count(`{"choices":` + text + `,"usage":{"prompt_tokens":3,"completion_tokens":4}}`); json.Valid([]byte(text)) && got != (usage.Tokens{Input: 3, Output: 4}) {
			t.Errorf("got %+v after the value", got)
		}
	})
}

// FuzzAttachments compares the scanner, which skips bytes, with one that reads them all.
func FuzzAttachments(f *testing.F) {
	f.Add([]byte{64, 1, 65, 200, 63, 0, 129}, uint16(1000))
	f.Add([]byte{255, 255, 64}, uint16(65535))
	f.Fuzz(func(t *testing.T, runs []byte, part uint16) {
		var body, want []byte
		for i, n := range runs[:min(len(runs), 16)] {
			run := bytes.Repeat([]byte("A"), int(n)*64+i%3)
			opening := []string{`","url":"data:image/png;base64,`, `","data": "`, `","text":"`}[i%3]
			body = slices.Concat(body, []byte(opening), run)
			if i%3 < 2 {
				run = run[:min(len(run), 4096)]
			}
			want = slices.Concat(want, []byte(opening), run)
		}
		var counted bytes.Buffer
		got := Text{To: &counted}
		for p := range slices.Chunk(body, int(part)+1) {
			_, _ = got.Write(p)
		}
		if got.Size != len(want) || !bytes.Equal(counted.Bytes(), want) {
			t.Fatalf("%d bytes count and %d were passed on, want %d", got.Size, counted.Len(), len(want))
		}
	})
}

func TestTensorsCountEveryChoice(t *testing.T) {
	var m Meter
	m.Tensors(&inferencepb.ModelInferResponse{
		Outputs:           []*inferencepb.ModelInferResponse_InferOutputTensor{{Name: "num_input_tokens"}, {Name: "num_output_tokens"}},
		RawOutputContents: [][]byte{{5, 0, 0, 0}, {7, 0, 0, 0, 9, 0, 0, 0}},
	})
	if got := m.Tokens(); got != (usage.Tokens{Input: 5, Output: 16}) {
		t.Errorf("got %+v", got)
	}
}
