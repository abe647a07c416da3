package resume_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// blockStreams holds a greedy request and the data of its response's events, for each API with reasoning and calls.
var blockStreams = []struct {
	profile resume.Profile
	request string
	events  []string
}{
	{resume.Messages(), `{"messages":[{"role":"user"}],"stream":true,"max_tokens":50,"temperature":0}`, []string{
		`{"type":"message_start","message":{"usage":{"input_tokens":5}}}`,
		`{"type":"content_block_start","index":0,"content_block":{"type":"thinking","thinking":""}}`,
		`{"type":"content_block_delta","index":0,"delta":{"type":"thinking_delta","thinking":"Hm"}}`,
		`{"type":"content_block_stop","index":0}`,
		`{"type":"content_block_start","index":1,"content_block":{"type":"text","text":""}}`,
		`{"type":"content_block_delta","index":1,"delta":{"type":"text_delta","text":" word"}}`,
		`{"type":"content_block_stop","index":1}`,
		`{"type":"content_block_start","index":2,"content_block":{"type":"tool_use"}}`,
		`{"type":"content_block_delta","index":2,"delta":{"type":"input_json_delta","partial_json":"ARGUMENTS"}}`,
		`{"type":"content_block_stop","index":2}`,
		`{"type":"message_delta","delta":{"stop_reason":"tool_use"},"usage":{"output_tokens":9}}`,
		`{"type":"message_stop"}`,
	}},
	{resume.Responses(), `{"input":"a","stream":true,"max_output_tokens":50,"temperature":0}`, []string{
		`{"type":"response.created","sequence_number":0,"response":{"id":"r"}}`,
		`{"type":"response.output_item.added","sequence_number":1,"output_index":0,"item":{"id":"t","type":"reasoning"}}`,
		`{"type":"response.reasoning_text.delta","sequence_number":2,"output_index":0,"item_id":"t","delta":"Hm"}`,
		`{"type":"response.output_item.done","sequence_number":3,"output_index":0,"item":{"id":"t","type":"reasoning"}}`,
		`{"type":"response.output_item.added","sequence_number":4,"output_index":1,"item":{"id":"m","type":"message"}}`,
		`{"type":"response.output_text.delta","sequence_number":5,"output_index":1,"item_id":"m","delta":" word"}`,
		`{"type":"response.output_item.done","sequence_number":6,"output_index":1,"item":{"id":"m","type":"message"}}`,
		`{"type":"response.output_item.added","sequence_number":7,"output_index":2,"item":{"id":"f","type":"function_call"}}`,
		`{"type":"response.function_call_arguments.delta","sequence_number":8,"output_index":2,"item_id":"f","delta":"ARGUMENTS"}`,
		`{"type":"response.output_item.done","sequence_number":9,"output_index":2,"item":{"id":"f","type":"function_call"}}`,
		`{"type":"response.completed","sequence_number":10,"response":{"id":"r","usage":{"input_tokens":5,"output_tokens":9}}}`,
	}},
	{resume.Chat(), `{"messages":[{"role":"user"}],"stream":true,"max_tokens":50,"temperature":0}`, []string{
		`{"id":"c","choices":[{"delta":{"role":"assistant"}}]}`,
		`{"id":"c","choices":[{"delta":{"reasoning":"H"}}]}`,
		`{"id":"c","choices":[{"delta":{"reasoning":"m"}}]}`,
		`{"id":"c","choices":[{"delta":{"content":""}}]}`,
		`{"id":"c","choices":[{"delta":{}}]}`,
		`{"id":"c","choices":[{"delta":{"content":" word"}}]}`,
		`{"id":"c","choices":[{"delta":{"content":"."}}]}`,
		`{"id":"c","choices":[{"delta":{"tool_calls":[{"function":{"name":"f"}}]}}]}`,
		`{"id":"c","choices":[{"delta":{"tool_calls":[{"function":{"arguments":"ARGUMENTS"}}]}}]}`,
		`{"id":"c","choices":[{"delta":{},"finish_reason":"tool_calls"}],"usage":{"prompt_tokens":5}}`,
		`[DONE]`,
	}},
}

// These are positions in each of blockStreams.
const textDelta, callDelta = 5, 8

// hearAll passes events with the given data to a session, and returns the output up to the first error.
func hearAll(s *resume.Session, events ...string) (string, error) {
	var all strings.Builder
	for _, data := range events {
		out, err := s.Event(sse.Append(nil, []byte(data)))
		if err != nil {
			return all.String(), err
		}
		all.Write(out)
	}
	return all.String(), nil
}

func TestParametersOfMessagesAndResponses(t *testing.T) {
	for kind, cases := range []map[string]resume.Reason{
		{
			`"system":[{}],"tools":[{}],"metadata":{"user_id":"u"},"thinking":{"type":"enabled"},"top_k":4,"stop_sequences":["x"]`: "",
			`"tool_choice":{"type":"auto"},"output_config":{"effort":"low","format":null}`:                                         "",

			`"tool_choice":{"type":"any"}`:                      resume.ReasonTools,
			`"output_config":{"format":{"type":"json_schema"}}`: resume.ReasonStructured,
			`"mcp_servers":[{}]`:                                resume.ReasonUnknown,
		},
		{
			`"instructions":"i","tools":[{}],"tool_choice":"auto","reasoning":{"effort":"low"},"store":false,"prompt_cache_key":"k"`: "",
			`"include":["reasoning.encrypted_content"],"text":{"verbosity":"low"},"background":false,"previous_response_id":null`:    "",

			`"tool_choice":"required"`:                   resume.ReasonTools,
			`"text":{"format":{"type":"json_object"}}`:   resume.ReasonStructured,
			`"include":["message.output_text.logprobs"]`: resume.ReasonScores,
			`"truncation":"auto"`:                        resume.ReasonTokens,
			`"previous_response_id":"r"`:                 resume.ReasonState,
			`"background":true`:                          resume.ReasonState,
			`"include_reasoning":false`:                  resume.ReasonUnknown,
		},
	} {
		for members, want := range cases {
			c := blockStreams[kind]
			if got := resume.Open(c.profile, resume.DefaultLimits(), []byte("{"+members+","+c.request[1:])).Refusal(); got != want {
				t.Errorf("%s: got %q, want %q", members, got, want)
			}
		}
	}
}

func TestRepeatedOutputMustMatch(t *testing.T) {
	for _, c := range blockStreams {
		for old, fits := range map[string]bool{"none": true, "word": false, `m"}`: false} {
			s := resume.Open(c.profile, resume.DefaultLimits(), []byte(c.request))
			s.ServedBy(resume.Support{Continues: true, Repeats: true})
			_, _ = hearAll(s, c.events[:textDelta+1]...)
			if body, err := s.Continue(time.Time{}); err != nil || s.Probing() || string(body) != c.request {
				t.Fatalf("the continuation is %s, %v", body, err)
			}
			out, err := hearAll(s, strings.Split(strings.ReplaceAll(strings.Join(c.events, "\n"), old, "x"+old), "\n")...)
			refusal, _ := errors.AsType[*resume.RefusalError](err)
			if fits && (err != nil || !s.Done() || !strings.Contains(out, "ARGUMENTS")) || !fits && (refusal == nil || refusal.Reason != resume.ReasonSeam || out != "") {
				t.Errorf("with another %s: got %v after\n%s", old, err, out)
			}
		}
	}
}

func TestUnreadableEndOfAContinuationIsRefused(t *testing.T) {
	c := blockStreams[1]
	last := len(c.events) - 1
	for name, events := range map[string][]string{
		"not an object": append(c.events[:last:last], `[]`),
		"duplicate key": append(c.events[:last:last], `{"type":"response.completed","response":{"id":"a","id":"b"}}`),
		"open item":     append(c.events[:last-1:last-1], c.events[last]),
	} {
		s := resume.Open(c.profile, resume.DefaultLimits(), []byte(c.request))
		s.ServedBy(resume.Support{Continues: true, Repeats: true})
		_, _ = hearAll(s, c.events[:textDelta+1]...)
		_, _ = s.Continue(time.Time{})
		if _, err := hearAll(s, events...); err == nil || s.Done() {
			t.Errorf("%s: the response looks complete", name)
		}
	}
}

func TestStopStringThatMaySpanABlockIsRefused(t *testing.T) {
	c := blockStreams[0]
	s := resume.Open(c.profile, resume.DefaultLimits(), []byte(strings.Replace(c.request, `"temperature":0`, `"stop_sequences":["words"]`, 1)))
	s.ServedBy(resume.Support{Continues: true})
	_, _ = hearAll(s, c.events[:textDelta+1]...)
	if _, err := s.Continue(time.Time{}); err == nil || s.Refusal() != resume.ReasonStops {
		t.Errorf("got %v", err)
	}
}

func TestWithheldCallIsDroppedAfterAnError(t *testing.T) {
	for _, c := range blockStreams {
		s := resume.Open(c.profile, resume.DefaultLimits(), []byte(c.request))
		s.HoldCalls()
		before, _ := hearAll(s, c.events[:callDelta+1]...)
		failure, err := s.Event([]byte("event: error\ndata: {\"type\":\"error\",\"error\":{\"message\":\"no\"}}\n\n"))
		after, _ := hearAll(s, c.events[len(c.events)-1])
		if all := before + string(failure) + after; err == nil || !strings.Contains(all, `"no"`) || strings.Contains(all, "ARGUMENTS") {
			t.Errorf("got %v and\n%s", err, all)
		}
	}
}

func TestVeryLongCallIsStreamed(t *testing.T) {
	c := blockStreams[0]
	s := resume.Open(c.profile, resume.DefaultLimits(), []byte(c.request))
	s.HoldCalls()
	_, _ = hearAll(s, c.events[:callDelta]...)
	delta := strings.Replace(c.events[callDelta], "ARGUMENTS", strings.Repeat("x", 1<<20), 1)
	for n := 1; n <= 17; n++ {
		out, err := hearAll(s, delta)
		if want := map[int]int{16: 16, 17: 1}[n]; err != nil || strings.Count(out, "partial_json") != want {
			t.Fatalf("MiB %d released %d deltas, want %d; %v", n, strings.Count(out, "partial_json"), want, err)
		}
	}
	if s.Refusal() != resume.ReasonTools {
		t.Errorf("the refusal is %q", s.Refusal())
	}
}

// FuzzBlocks cuts a stream once. Each line of first and second is the data of an event, and second is also the response
// to every probe. A session must make valid requests, and of valid events only valid ones.
func FuzzBlocks(f *testing.F) {
	for kind, c := range blockStreams {
		for cut := range c.events {
			f.Add(uint8(kind), uint8(cut), strings.Join(c.events[:cut], "\n"), strings.Join(c.events, "\n"))
		}
	}
	f.Fuzz(func(t *testing.T, kind, options uint8, first, second string) {
		c := blockStreams[int(kind)%len(blockStreams)]
		s := resume.Open(c.profile, resume.DefaultLimits(), []byte(c.request))
		s.ServedBy(resume.Support{Continues: true, Reasoning: options&1 != 0, Repeats: options&2 != 0, HidesAborts: options&4 != 0})
		if options&8 != 0 {
			s.HoldCalls()
		}
		hear := func(script string) {
			for data := range strings.SplitSeq(script, "\n") {
				if strings.ContainsRune(data, '\r') || !json.Valid([]byte(data)) && data != "[DONE]" {
					continue
				}
				out, err := s.Event(sse.Append(nil, []byte(data)))
				for event := range strings.SplitAfterSeq(string(out), "\n\n") {
					if data := sse.Parse([]byte(event)).Data; event != "" && !json.Valid(data) && string(data) != "[DONE]" {
						t.Fatalf("invalid event %q", event)
					}
				}
				if err != nil {
					return
				}
			}
		}
		hear(first)
		body, err := s.Continue(time.Time{})
		for probes := 0; err == nil; probes++ {
			if s.Reset(); !json.Valid(body) || probes > 5 {
				t.Fatalf("request %d is %s", probes, body)
			}
			// The second probe has more tokens than the others, so that the continuation is reached.
			if hear(strings.ReplaceAll(second, `_tokens":5`, `_tokens":`+string(rune('5'+probes%2)))); !s.Probing() {
				break
			}
			body, err = s.Advance()
		}
	})
}

// BenchmarkBlockEvent measures a text delta of the first pod.
func BenchmarkBlockEvent(b *testing.B) {
	for kind, name := range []string{"messages", "responses"} {
		b.Run(name, func(b *testing.B) {
			c := blockStreams[kind]
			s := resume.Open(c.profile, resume.DefaultLimits(), []byte(c.request))
			_, _ = hearAll(s, c.events[:textDelta]...)
			event := sse.Append(nil, []byte(c.events[textDelta]))
			b.ReportAllocs()
			for b.Loop() {
				_, _ = s.Event(event)
			}
		})
	}
}
