package resume

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/proxy/sse"
)

// OpenAI's events do not say how many tokens they carry. Before such a stream is continued, short
// requests called probes count the tokens in the delivered text. The count is the difference
// between usage.prompt_tokens with and without that text.

// probeTokens is the token limit of a probe. It allows for one whole character,
// which can take four tokens.
const probeTokens = 4

// padding is appended to a probe's message to detect a chat template that trims white space: the
// prompt's token count then stays the same.
const padding = " \t\n \t\n \t"

type probeStage int

const (
	notProbing probeStage = iota
	probeOriginal
	probeContinued
	probePadded
)

// probe is the state of the probes that count the tokens in the delivered text.
type probe struct {
	stage     probeStage
	original  int  // prompt tokens of the client's request; 0 until measured
	continued int  // prompt tokens with the delivered text appended
	trims     bool // the chat template drops trailing white space
	reply     probeReply
}

// probeReply is what the pod has sent in response to the current probe.
type probeReply struct {
	tokens int    // prompt tokens reported by the pod
	first  string // first piece of text
	ended  bool
}

// Support describes what an OpenAI-compatible engine can do with a request.
type Support struct {
	// Continues means that the engine can continue the response.
	Continues bool
	// Unlimited means that the engine applies no default token limit.
	Unlimited bool
}

// ServedBy records what the current pod's engine supports. An OpenAI stream
// cannot be resumed until ServedBy has been called. A caller that calls it must
// also handle probes; see [Session.Probing].
func (s *Session) ServedBy(engine Support) {
	s.supported = true
	switch {
	case !engine.Continues:
		s.disable(ReasonOff)
	case s.limit == 0 && !engine.Unlimited:
		s.disable(ReasonLimit)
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

// prefilled returns the part of the text that the next pod gets as its prompt, and
// a lower bound on the tokens that were generated for it.
func (s *Session) prefilled() (text []byte, tokens int) {
	if s.rewinds() {
		return s.delivered[:s.anchor], s.anchorTokens
	}
	return s.delivered, s.tokens
}

// startProbe returns the body of a probe.
func (s *Session) startProbe(stage probeStage) []byte {
	s.probe.stage, s.probe.reply = stage, probeReply{}
	var text []byte
	if stage != probeOriginal {
		text, _ = s.prefilled()
	}
	if stage == probePadded {
		text = slices.Concat(text, []byte(padding))
	}
	return s.request.continued(text, probeTokens, change{streamOptions, []byte(`{"include_usage":true}`)})
}

// probeEvent records an event of a probe's response.
func (s *Session) probeEvent(e sse.Event) error {
	reply := &s.probe.reply
	o, _ := parseObject(e.Data)
	failed := podError(o)
	if failed != nil && (failed.Retryable || failed.ByServer()) {
		return failed
	}
	reply.ended = reply.ended || failed != nil || bytes.Equal(e.Data, doneMark)
	if usage, ok := parseObject(o.value("usage")); ok {
		reply.tokens, _ = asCount(usage.value("prompt_tokens"))
	}
	if a, ok := s.request.dialect.read(o); ok {
		reply.first = cmp.Or(reply.first, a.text)
	}
	return nil
}

// Advance evaluates a finished probe and returns the body of the next probe or of
// the continuation. Its error is a *RefusalError.
func (s *Session) Advance() ([]byte, error) {
	p := &s.probe
	if s.reason != "" || p.reply.tokens == 0 {
		return nil, s.refuse(ReasonCount)
	}
	text, atLeast := s.prefilled()
	switch p.stage {
	case probeOriginal:
		p.original = p.reply.tokens
		return s.startProbe(probeContinued), nil
	case probeContinued:
		if len(text) > 0 && strings.HasPrefix(p.reply.first, string(text)) {
			return nil, s.refuse(ReasonEcho)
		}
		p.continued = p.reply.tokens
		if s.request.dialect.chat && len(text) > s.anchor {
			return s.startProbe(probePadded), nil
		}
	default:
		if p.trims = p.reply.tokens == p.continued; p.trims {
			return s.startProbe(probeContinued), nil
		}
	}
	// The delivered text has as many tokens as it adds to the prompt. That difference can be too
	// low, because the tokenizer may merge tokens that the model produced one by one, so use at
	// least the number that is known to have been generated.
	tokens := max(p.continued-p.original, atLeast)
	if len(text) > 0 && p.continued <= p.original || s.limit > 0 && tokens >= s.limit {
		return nil, s.refuse(ReasonCount)
	}
	p.stage, s.overlap = notProbing, string(s.delivered[len(text):])
	s.tokens, s.kept.carried, s.kept.continued, s.meter = tokens, tokens, true, meter.Meter{}
	return s.request.continued(text, max(0, s.limit-tokens)), nil
}

// skipOverlap removes the text that the client already has from a continuation's
// event. It reports false if the continuation departs from that text.
func (s *Session) skipOverlap(a *decodedEvent) bool {
	n := min(len(s.overlap), len(a.text))
	if a.text[:n] != s.overlap[:n] || a.other == ReasonReasoning {
		return false
	}
	s.overlap, a.repeated = s.overlap[n:], n
	return s.overlap == "" || a.finish == "" && a.other == ""
}
