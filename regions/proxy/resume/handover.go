package resume

import (
	"cmp"
	"encoding/json"
)

// A region bills every request of a client's proxy, and cannot trust a claim that one is only a probe. So that proxy
// sends no probes. It hands the stream over in one request: the client's own, with the delivered output in an extra
// member. The region sends the probes itself, serves the continuation as if that were the request, and reports what
// it has measured. The caller thus pays for one continuation, and sees no output of a probe.

// handoverMember is the name of that member. Packages peek and answer know it too.
const handoverMember = "rhumb_output"

// handover is the state on which the probes depend. The fields are those of [progress].
type handover struct {
	Thought      string `json:"thought,omitempty"`
	Text         string `json:"text,omitempty"`
	Tokens       int    `json:"tokens"`
	Anchor       int    `json:"anchor"`
	AnchorTokens int    `json:"anchor_tokens"`
	Thinking     bool   `json:"thinking,omitempty"` // see [Session.thinking]
	Prompt       int    `json:"prompt,omitempty"`   // the prompt's tokens, if they are known
}

// measurement is the result of the probes: the arguments of [Session.proceed], and the prompt's tokens.
type measurement struct {
	Prompt        int  `json:"prompt"`
	ThoughtBytes  int  `json:"thought_bytes"`
	TextBytes     int  `json:"text_bytes"`
	Tokens        int  `json:"tokens"`
	ThoughtTokens int  `json:"thought_tokens"`
	Answers       bool `json:"answers,omitempty"`
	Repeats       bool `json:"repeats,omitempty"`
}

// handOver returns the request that asks a region to measure and continue the output.
func (s *Session) handOver() []byte {
	s.probe.handedOver, s.probe.stage = true, probeHandover
	state, _ := json.Marshal(handover{ // cannot fail
		Thought: string(s.delivered[:s.thought]), Text: string(s.delivered[s.thought:]),
		Tokens: s.tokens, Anchor: s.anchor, AnchorTokens: s.anchorTokens,
		Thinking: s.thinking(), Prompt: cmp.Or(s.probe.original, s.probe.reported),
	})
	return s.request.top.with(change{handoverMember, state})
}

// takeMeasurement prepares for the continuation with which a region responds to a handover. Without a valid
// measurement, the response's events are discarded like those of a probe.
func (s *Session) takeMeasurement(text string) {
	s.probe.stage = probeHandover
	var m measurement
	if s.reason != "" || json.Unmarshal([]byte(text), &m) != nil || min(m.Prompt, m.Tokens, m.ThoughtTokens) < 0 ||
		!within(m.ThoughtBytes, s.thought) || !within(m.TextBytes, len(s.delivered)-s.thought) {
		return
	}
	if s.probe.original = m.Prompt; m.Repeats {
		s.repeat()
		return
	}
	s.repeats = false
	s.proceed(prefill{s.delivered[:m.ThoughtBytes], s.delivered[s.thought:][:m.TextBytes], m.Answers}, m.Tokens, m.ThoughtTokens)
}

func within(n, limit int) bool { return 0 <= n && n <= limit }

// TakeOver returns the first probe if the request is a valid handover, and otherwise nil. Call it before the first
// event. After the last probe, the session is that of a client who has requested the continuation.
func (s *Session) TakeOver() []byte {
	var h handover
	top := s.request.top
	if !s.request.dialect.probed() || json.Unmarshal(top.value(handoverMember), &h) != nil {
		return nil
	}
	next := Open(s.request.profile, s.limits, top.with(change{handoverMember, nil}))
	next.recordText(h.Thought + h.Text)
	if next.reason != "" || !within(h.Anchor, next.length) || min(h.Tokens, h.AnchorTokens, h.Prompt) < 0 {
		return nil
	}
	next.thought, next.reasoned = len(h.Thought), !h.Thinking
	next.tokens, next.anchor, next.anchorTokens = h.Tokens, h.Anchor, h.AnchorTokens
	next.probe.reported, next.probe.takenOver, next.holdsCalls = h.Prompt, true, s.holdsCalls
	*s = *next
	return s.firstProbe()
}

// serveContinuation replaces a session that has taken a stream over with one for the continuation of p, which is body.
func (s *Session) serveContinuation(p prefill, body []byte) {
	result, _ := json.Marshal(measurement{ // cannot fail
		Prompt: s.probe.original, ThoughtBytes: len(p.thought), TextBytes: len(p.text), Answers: p.answers,
		Tokens: s.kept.carried, ThoughtTokens: s.kept.thought, Repeats: s.repeats,
	})
	next := Open(s.request.profile, s.limits, body)
	next.measured, next.holdsCalls = string(result), s.holdsCalls
	*s = *next
}

// Measurement returns the encoded token counts that the probes found after [Session.TakeOver], or "" if there were none.
// The caller that handed the stream over receives them as [Support.Measured].
func (s *Session) Measurement() string { return s.measured }
