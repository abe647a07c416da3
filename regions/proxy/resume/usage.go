package resume

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const streamOptions = "stream_options"

// Usage returns the tokens of the response so far, over all pods. Probes, and tokens that were
// generated twice, do not count. Input is 0 if no pod has reported it.
func (s *Session) Usage() usage.Tokens {
	t := s.meter.Tokens()
	if s.kept.continued {
		t.Estimated = t.Estimated || t.Output == 0
		t.Input, t.Output = int64(s.probe.original), t.Output+int64(s.kept.carried)
		t.Cached = min(t.Cached, t.Input)
	}
	before := s.kept.before
	if s.repeats && !s.overlap.settled() && t.Output < before.Output {
		return before
	}
	if s.blocks.spliced && s.request.dialect == Messages().dialect && before.Input > 0 { // as the client was told
		t.Input, t.Cached = before.Input, before.Cached
	}
	return t
}

// OutputEvents returns the number of the current pod's events that had output.
func (s *Session) OutputEvents() int { return s.meter.Events() }

// wholeUsage rewrites the token usage that a continuation reports, so that it describes the client's whole request.
// input and output are the names of its two counts.
func (s *Session) wholeUsage(o object, input, output string) []byte {
	generated, ok := asCount(o.value(output))
	switch {
	case !ok:
		return []byte("null")
	case !s.kept.continued:
		return o.text
	}
	prompt := s.probe.original
	generated += s.kept.carried
	changes := []change{{input, count(prompt)}, {output, count(generated)}, {"total_tokens", count(prompt + generated)}}
	details, _ := parseObject(o.value(input + "_details"))
	if cached, _ := asCount(details.value("cached_tokens")); cached > prompt {
		changes = append(changes, change{input + "_details", details.with(change{"cached_tokens", count(prompt)})})
	}
	details, _ = parseObject(o.value(output + "_details"))
	if thought, ok := asCount(details.value("reasoning_tokens")); ok && s.kept.thought > 0 {
		changes = append(changes, change{output + "_details", details.with(change{"reasoning_tokens", count(thought + s.kept.thought)})})
	}
	return o.with(changes...)
}

// Usage returns the tokens of the response so far; see [Session.Usage].
func (g *Gathering) Usage() usage.Tokens { return g.session.Usage() }

// Usage returns the tokens of the request and of its responses so far. If no pod has reported the
// input tokens, they are estimated.
func (i *Inference) Usage() usage.Tokens {
	size := 0
	for _, raw := range i.in.GetRawInputContents() {
		size = max(size, len(raw))
	}
	for _, in := range i.in.GetInputs() {
		for _, text := range in.GetContents().GetBytesContents() {
			size = max(size, len(text))
		}
	}
	t := i.session.Usage()
	if r := i.session.request; r.dialect != nil {
		t = tensors.FromCall(i.in).Echo(modelconfig.Family(r.profile.Name), r.profile.OmitsPrompt).Deduct(t)
	}
	return meter.WithInput(t, size) // the prompt is taken to be the largest input
}

// meterEvent counts an event that carries size bytes of output.
func (s *Session) meterEvent(o object, size int) {
	s.meter.Event(size)
	if d := s.request.dialect; d == nil || !d.choices {
		s.meter.Step(stepCounts(o))
	}
	for _, member := range countMembers {
		if object := o.value(string(member)); !isEmpty(object) {
			s.meter.Counts(member, object)
		}
	}
}

var countMembers = [...]meter.Member{meter.UsageMember, meter.TimingsMember}

// meterDecoded counts an event that the dialect has decoded.
func (s *Session) meterDecoded(o object, a *decodedEvent) {
	// llama.cpp sends a chunk with usage and timings after each choice, for that choice alone.
	if a.silent && !isEmpty(o.value("usage")) && o.value("timings") == nil {
		s.meter.Total(o.value("usage"))
		return
	}
	if s.many {
		if index, ok := asCount(a.choice.value("index")); ok {
			s.meter.Choice(index)
		}
	}
	size := len(a.text) + len(a.thought)
	if a.other != "" {
		size = max(1, meter.TextSize(a.delta.text))
		if twice := a.delta.value(reasoning); a.delta.value(reasoningContent) != nil { // vLLM sends both names
			size = max(1, size-len(twice))
		}
	}
	s.meterEvent(o, size)
}

// meterStep counts an event of the given type in a stream of blocks.
func (s *Session) meterStep(kind, data []byte, st step) {
	switch {
	case st.text != "":
		s.meter.Event(len(st.text))
		return
	case st.role == roleDetail:
	case bytes.HasSuffix(kind, []byte(".delta")), string(kind) == "content_block_delta":
		s.meter.Event(max(1, meter.TextSize(data)))
	}
	if bytes.Contains(data, []byte(`"usage"`)) || bytes.Contains(data, []byte(`"timings"`)) {
		s.meter.Document(data)
	}
}

// isFinalUsage reports whether a chunk that has or follows the finish reason has the usage that the client asked for.
func (s *Session) isFinalUsage(o object, a decodedEvent) bool {
	return !isEmpty(o.value("usage")) && (a.silent || !s.hidesRunning.usage || s.shape.Running == meter.RunningPeer)
}

// stepCounts returns the token counts in an event of Triton, or 0 for those that it lacks.
func stepCounts(o object) (input, output int) {
	input, _ = asCount(o.value("num_input_tokens"))
	output, _ = asCount(o.value("num_output_tokens"))
	return input, output
}

// outputSize returns the approximate bytes of output in an event that the dialect cannot decode.
func outputSize(o object) int {
	if o.text == nil || !isEmpty(o.value("choices")) {
		return max(1, meter.TextSize(o.text))
	}
	return len(o.value("text_output")) - len(`""`)
}

// repeatedText returns how many bytes of an event repeat the previous one, if no profile tells. That is so for a model
// that only another region has. It leaves one byte, so that the event still counts.
func (s *Session) repeatedText(o object) int {
	raw := o.value("text_output")
	if s.request.dialect != nil || len(raw) <= len(`""`) {
		return 0
	}
	text, previous := string(raw[1:len(raw)-1]), s.previous
	s.previous = strings.TrimRight(text, "\uFFFD") // a partial character is replaced later
	if !strings.HasPrefix(text, previous) {
		return 0
	}
	return min(len(previous), len(text)-1)
}

// LacksUsage reports whether this is an OpenAI stream that will have no token counts unless the pod is
// asked for them.
func (s *Session) LacksUsage() bool {
	return s.request.mayAsk && !s.request.usage && !s.Probing()
}

// AskUsage returns body, the request for the next pod, changed to ask for token counts. Call it only
// if [Session.LacksUsage]. allByDefault is for an engine that turns every stream option on as soon as
// a request has any. AskUsage returns nil if asking would change more of the response than
// [Session.HideUsage] removes.
func (s *Session) AskUsage(body []byte, allByDefault bool) []byte {
	options := []byte(`{"include_usage":true}`)
	if allByDefault {
		options = []byte(`{"include_usage":true,"continuous_usage_stats":false}`)
	}
	if !s.request.hasOptions { // the common case, which needs no parsing
		end := bytes.LastIndexByte(body, '}')
		return slices.Concat(body[:end], []byte(`,"`+streamOptions+`":`), options, body[end:])
	}
	top, _ := parseObject(body)
	if raw := top.value(streamOptions); string(raw) != "null" {
		own, ok := parseObject(raw)
		if !ok || allByDefault || string(own.value(continuousUsage)) == "true" {
			return nil
		}
		options = own.with(change{"include_usage", []byte("true")})
	}
	return top.with(change{streamOptions, options})
}

// HideUsage sets whether the chunk that has only token counts is withheld from the client.
func (s *Session) HideUsage(hide bool) { s.hidesUsage = hide }

// isBlankChoice reports whether an array holds one choice that says nothing, as in LiteLLM's chunk with token counts.
func isBlankChoice(choices []byte) bool {
	choice, ok := parseObject(bytes.Trim(choices, "[] \t\r\n"))
	return ok && !slices.ContainsFunc([]string{"text", "delta", "finish_reason", "logprobs"}, func(name string) bool {
		return !isEmpty(choice.value(name))
	})
}

// isZeroUsage reports whether all counts in a usage object are 0. Ollama adds one to each chunk of a completion when it
// is asked for usage.
func isZeroUsage(counts []byte) bool {
	return !isEmpty(counts) && !bytes.ContainsAny(counts, "123456789")
}

// AppendUsage makes the session add a chunk with the engine's token counts before the end of an
// OpenAI stream whose request did not ask for one. It serves a peer region that needs the counts for
// its own records, and that removes the chunk again.
func (s *Session) AppendUsage() { s.appendsUsage = true }

// beforeDone returns the event with OpenAI's end marker, preceded by the chunk that AppendUsage asks
// for.
func (s *Session) beforeDone(event []byte) []byte {
	if !s.appendsUsage || s.request.usage {
		return event
	}
	t := s.Usage()
	if t.Estimated || t.Input == 0 {
		return event
	}
	const chunk = `{"choices":[],"usage":{"prompt_tokens":%d,"completion_tokens":%d,"prompt_tokens_details":{"cached_tokens":%d}}}`
	return append(sse.Append(nil, fmt.Appendf(nil, chunk, t.Input, t.Output, t.Cached)), event...)
}
