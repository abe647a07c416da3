package resume

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// OpenAI's events do not say how many tokens they carry. Before such a stream is continued, short
// requests called probes count the tokens in the delivered text. The count is the difference
// between the prompt's tokens with and without that text. Other probes check that the chat template
// keeps all of the output, and leaves the message open. Each probe lengthens the client's pause, so the prompt alone
// is not measured if the first pod's count of it fits.

// A probe generates one token. Only the check for an echo needs text. If the token yields none, that probe is
// repeated with characterTokens, the most that a character takes.
const characterTokens = 4

// padding is appended to a probe's message to detect a chat template that trims white space: the
// prompt's token count then stays the same.
const padding = " \t\n \t\n \t"

// stub is the output in a probe that checks whether the engine leaves the final message open. It is one token, and
// maxThoughtMarks more may open the reasoning. Closing the message and opening another takes more than that.
const (
	stub            = "a"
	maxThoughtMarks = 3
)

// echoTest is the output in a probe that tells an engine's echo from a model that repeats its first token, as in "##"
// or "no no". It is longer than characterTokens, so no model can generate it in that probe.
const echoTest = "a, b; c: d, e"

type probeStage int

const (
	notProbing probeStage = iota
	probeOriginal
	probeContinued
	probeEcho
	probePadded
	probeStub
	probeThoughtless
	probeHandover // a region is asked to send the probes; see handover.go
)

// probe is the state of the probes that count the tokens in the delivered text.
type probe struct {
	stage     probeStage
	original  int  // prompt tokens of the client's request; 0 until measured
	reported  int  // the same according to the first pod, whose template may differ; 0 if it did not say
	continued int  // prompt tokens with the delivered text appended
	trims     bool // the chat template drops trailing white space
	needsText bool // one token has yielded no text
	noEcho    bool // the pod has passed probeEcho
	reply     probeReply

	handedOver bool // the latest body is a handover
	takenOver  bool // the probes are for a caller's handover
}

// probeReply is what the pod has sent in response to the current probe.
type probeReply struct {
	tokens int    // prompt tokens reported by the pod
	first  string // first piece of output
	ended  bool
}

// Support describes what an OpenAI-compatible engine can do with a request.
type Support struct {
	// Continues means that the engine can continue the response.
	Continues bool
	// Unlimited means that the engine applies no default token limit.
	Unlimited bool
	// Reasoning means that it can also continue unfinished reasoning.
	Reasoning bool
	// Repeats means that it cannot take output back, but can run the request again. Continues must also be set.
	Repeats bool
	// HidesAborts means that the last event of an aborted stream may be that of a whole one. A response of the Responses
	// API then lacks its end token. A chat or completion lacks its finish reason, which the engine otherwise always sends.
	HidesAborts bool
	// PromptTokens is the engine's count of the request's prompt, if it is known apart from the stream's events.
	PromptTokens int
	// Measures means that the fleet's regions can send the probes themselves; see handover.go. Measured is
	// the result that the current one has reported, if any.
	Measures bool
	Measured string
}

// ServedBy records what the current pod's engine supports. An OpenAI stream
// cannot be resumed until ServedBy has been called. A caller that calls it must
// also handle probes; see [Session.Probing].
func (s *Session) ServedBy(engine Support) {
	s.supported, s.engine = true, engine
	if s.length == 0 {
		s.probe.reported = engine.PromptTokens
	}
	switch {
	case !engine.Continues, engine.Repeats && !s.request.greedy:
		s.disable(ReasonOff)
	case s.limit == 0 && !engine.Unlimited:
		s.disable(ReasonLimit)
	}
	if s.probe.handedOver {
		s.takeMeasurement(engine.Measured)
	}
}

// Probing reports whether the latest body from Continue or Advance is a probe.
// Its events go to Event as usual and yield nothing for the client. Once Finish
// has succeeded, Advance returns the next body.
func (s *Session) Probing() bool { return s.probe.stage != notProbing }

// rewinds reports whether trailing events that end in white space are left out
// of the next pod's prompt and generated again. Rewinding is required if the
// chat template trims white space. It is also done with greedy sampling, where
// the same text is generated again, because it keeps the end of the prompt from
// being tokenized differently.
func (s *Session) rewinds() bool { return s.probe.trims || s.request.greedy }

// thinking reports whether the output so far is unfinished reasoning, as far as the next pod is concerned. An
// engine that can continue reasoning is left to end it again.
func (s *Session) thinking() bool {
	return s.thought > 0 && s.length == s.thought && (!s.reasoned || s.engine.Reasoning)
}

// obstacle returns why the next pod cannot get the output so far in its prompt, or "".
func (s *Session) obstacle() Reason {
	switch {
	case s.engine.Repeats:
		return ReasonOff
	case s.thinking() && !s.engine.Reasoning:
		return ReasonReasoning
	default:
		return ""
	}
}

// prefilled returns the part of the output that the next pod gets as its prompt, and
// a lower bound on the tokens that were generated for it.
func (s *Session) prefilled() (p prefill, tokens int) {
	output, tokens := s.delivered, s.tokens
	// The white space between reasoning and text is the template's, so it would not be generated again.
	if s.rewinds() && (s.thinking() || s.thought == 0 || s.anchor > s.thought) {
		output, tokens = output[:s.anchor], s.anchorTokens
	}
	thought := min(s.thought, len(output))
	return prefill{output[:thought], output[thought:], len(output) > 0 && !s.thinking()}, tokens
}

// continueOutput returns the first body with which a stream without token counts is continued.
func (s *Session) continueOutput() ([]byte, error) {
	s.kept.before, s.probe.handedOver = s.Usage(), false
	s.probe.reported = cmp.Or(s.probe.reported, int(s.kept.before.Input))
	blocks := s.request.dialect.blocks != nil
	switch {
	case blocks && !s.inherit():
		return nil, s.refuse(ReasonEvent)
	case blocks && s.length == 0:
		return s.repeat(), nil
	case s.obstacle() != "":
		return s.repeatOr(s.obstacle())
	case blocks && s.seam != "", s.thinking() && s.stops.seam(s.delivered) != "":
		return s.repeatOr(ReasonStops) // only a chat's text can be withheld until a stop string is ruled out
	case s.engine.Measures:
		return s.handOver(), nil
	default:
		return s.firstProbe(), nil
	}
}

// firstProbe returns the body with which the probes begin.
func (s *Session) firstProbe() []byte {
	s.probe.noEcho = false
	if s.probe.original == 0 && s.probe.reported == 0 {
		return s.startProbe(probeOriginal)
	}
	return s.startProbe(probeContinued)
}

// repeatOr handles output that cannot go into a prompt. Greedy sampling generates it again; otherwise the stream is
// refused for the given reason.
func (s *Session) repeatOr(why Reason) ([]byte, error) {
	if !s.request.greedy {
		return nil, s.refuse(why)
	}
	return s.repeat(), nil
}

// repeat returns the client's request, whose response must begin with all that the client has.
func (s *Session) repeat() []byte {
	s.repeats, s.seam = true, ""
	return s.proceed(prefill{}, 0, 0)
}

// proceed ends the probes and returns the continuation of p, which has so many tokens, in all and of reasoning.
func (s *Session) proceed(p prefill, tokens, thought int) []byte {
	s.probe.stage, s.tokens, s.meter = notProbing, tokens, meter.Meter{}
	s.kept.carried, s.kept.thought, s.kept.continued = tokens, thought, !s.repeats
	s.overlap = overlap{
		thought:  string(s.delivered[len(p.thought):s.thought]),
		text:     string(s.delivered[s.thought+len(p.text):]),
		mayThink: s.length == s.thought && !p.answers,
	}
	body := s.request.continued(p, max(0, s.limit-tokens))
	if s.probe.takenOver {
		s.serveContinuation(p, body)
	}
	return body
}

// startProbe returns the body of a probe.
func (s *Session) startProbe(stage probeStage) []byte {
	s.probe.stage, s.probe.reply = stage, probeReply{}
	p, _ := s.prefilled()
	switch {
	case stage == probeOriginal:
		p = prefill{}
	case stage == probeThoughtless:
		p.thought = nil
	case stage == probeEcho:
		p.thought, p.text = asEchoTest(p.thought), asEchoTest(p.text)
	case stage == probePadded && p.answers:
		p.text = slices.Concat(p.text, []byte(padding))
	case stage == probePadded:
		p.thought = slices.Concat(p.thought, []byte(padding))
	case stage == probeStub && p.answers:
		p.text = []byte(stub)
	case stage == probeStub:
		p.thought = []byte(stub)
	}
	limit := 1
	if needsText := stage == probeContinued && s.probe.needsText; needsText || stage == probeEcho {
		limit = characterTokens
	}
	if !s.request.dialect.choices {
		return s.request.continued(p, limit)
	}
	return s.request.continued(p, limit, change{streamOptions, []byte(`{"include_usage":true}`)})
}

// probeEvent records an event of a probe's response.
func (s *Session) probeEvent(event []byte, e sse.Event) error {
	d, reply := s.request.dialect, &s.probe.reply
	o, _ := parseObject(e.Data)
	failed := podError(o)
	if failed != nil && (failed.Retryable || failed.ByServer()) {
		return failed
	}
	reply.ended = reply.ended || failed != nil || bytes.Equal(e.Data, doneMark)
	if d.blocks != nil {
		var counts meter.Meter
		counts.Document(e.Data)
		st := d.blocks.read(typeOf(o, event), o)
		reply.tokens = cmp.Or(int(counts.Reported().Input), reply.tokens)
		reply.first, reply.ended = cmp.Or(reply.first, st.text), reply.ended || st.role == roleEnd
		return nil
	}
	if usage, ok := parseObject(o.value("usage")); ok {
		reply.tokens, _ = asCount(usage.value("prompt_tokens"))
	}
	if a, ok := d.read(o); ok {
		reply.first = cmp.Or(reply.first, a.thought, a.text)
	}
	return nil
}

// Advance evaluates a finished probe and returns the body of the next probe or of
// the continuation. Its error is a *RefusalError.
func (s *Session) Advance() ([]byte, error) {
	p := &s.probe
	if p.stage == probeHandover && s.reason == "" {
		p.handedOver = false
		return s.firstProbe(), nil
	}
	if s.reason != "" || p.reply.tokens == 0 {
		return nil, s.refuse(ReasonCount)
	}
	output, atLeast := s.prefilled()
	switch p.stage {
	case probeOriginal:
		if p.original = p.reply.tokens; p.continued == 0 {
			return s.startProbe(probeContinued), nil
		}
	case probeContinued:
		if p.reply.first == "" && !p.needsText {
			p.needsText = true
			return s.startProbe(probeContinued), nil
		}
		if mayEcho := echoes(p.reply.first, output.text) || echoes(p.reply.first, output.thought); mayEcho && !p.noEcho {
			return s.startProbe(probeEcho), nil
		}
		p.continued = p.reply.tokens
		if last := output.last(); s.request.dialect.converses() && !s.rewinds() && len(bytes.TrimRightFunc(last, unicode.IsSpace)) < len(last) {
			return s.startProbe(probePadded), nil
		}
	case probeEcho:
		if strings.Contains(p.reply.first, echoTest) {
			return nil, s.refuse(ReasonEcho)
		}
		p.noEcho = true
		return s.startProbe(probeContinued), nil
	case probePadded:
		if p.trims = p.reply.tokens == p.continued; p.trims {
			return s.startProbe(probeContinued), nil
		}
	case probeStub:
		if output.answers && p.reply.tokens > p.original+1 {
			return s.repeatOr(ReasonOff)
		}
		if !output.answers && (p.reply.tokens > p.original+1+maxThoughtMarks || p.continued <= p.reply.tokens) {
			return s.repeatOr(ReasonReasoning)
		}
		return s.continueCounted(output, atLeast)
	case probeThoughtless:
		if p.continued <= p.reply.tokens {
			return s.repeatOr(ReasonReasoning)
		}
		return s.continueCounted(output, atLeast)
	case notProbing, probeHandover:
	}
	if p.original == 0 {
		if p.continued != p.reported+atLeast {
			return s.startProbe(probeOriginal), nil
		}
		p.original = p.reported
	}
	// If the output adds just the tokens that were generated, the template has added none to close the message.
	mayBeClosed := s.request.dialect.blocks != nil && p.continued != p.original+atLeast
	// A model that gets a closed message with reasoning starts to reason again, which the overlap rules out.
	switch thought := !isBlank(string(output.thought)); {
	case thought && output.answers:
		return s.startProbe(probeThoughtless), nil
	case thought, len(output.thought) == 0 && output.answers && mayBeClosed:
		return s.startProbe(probeStub), nil
	default:
		return s.continueCounted(output, atLeast)
	}
}

// echoes reports whether the first piece of a response repeats output that was in its prompt.
func echoes(first string, output []byte) bool {
	return !isBlank(string(output)) && strings.HasPrefix(first, string(output))
}

// asEchoTest returns echoTest in the place of any output.
func asEchoTest(output []byte) []byte {
	if isBlank(string(output)) {
		return output
	}
	return []byte(echoTest)
}

// continueCounted returns the continuation of output, once the probes have measured it.
//
// The output has as many tokens as it adds to the prompt. That difference can be too low, because the tokenizer may
// merge tokens that the model produced one by one, so it counts at least those that are known to have been generated.
func (s *Session) continueCounted(output prefill, atLeast int) ([]byte, error) {
	p := &s.probe
	tokens, thought := max(p.continued-p.original, atLeast), 0
	if !output.isEmpty() && p.continued <= p.original || s.limit > 0 && tokens >= s.limit {
		return nil, s.refuse(ReasonCount)
	}
	if p.stage == probeThoughtless {
		thought = p.continued - p.reply.tokens
	} else if !output.answers {
		thought = tokens
	}
	s.repeats = false
	return s.proceed(output, tokens, thought), nil
}

// skipOverlap removes the output that the client already has from a continuation's
// chunk. It reports false if the continuation departs from that output.
func (s *Session) skipOverlap(a decodedEvent) (_ portion, ok bool) {
	in, v := a.portion, &s.overlap
	if in.thought, ok = v.skipThought(in.thought); !ok {
		return in, false
	}
	if in.text, ok = v.skipText(in.text); !ok {
		return in, false
	}
	if a.other == ReasonTools {
		return in, v.allowsCall()
	}
	return in, v.settled() || a.finish == "" && a.other == ""
}
