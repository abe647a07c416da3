package resume

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// maxFrame bounds the size of the event, without its text, that is kept as a
// template for synthesized events. Triton's events take 200 bytes.
const maxFrame = 16 << 10

var doneMark = []byte("[DONE]")

// Session is one client's stream over one or more pods. It is not safe for
// concurrent use.
type Session struct {
	progress
	frame   frame
	request *request
	strip   []string // fields of events that the client did not ask for

	template []byte // template for synthesized events
	kept     kept   // values that later pods' events must repeat
	prefix   string // with Profile.Cumulative, the text from earlier pods
	pod      string // with Profile.Cumulative, the current pod's text so far
	previous string // without a profile, the text of the latest event
	sent     int    // bytes of the current pod's text that were delivered

	blocks     blocks
	queue      queue
	holdsCalls bool // see HoldCalls

	probe     probe
	measured  string // see Measurement
	engine    Support
	supported bool // ServedBy was called
	overlap   overlap
	repeats   bool // the current pod got the client's request, and repeats all output
	uncounted bool // an event carried an unknown number of tokens
	counted   bool // the final usage was seen

	meter         meter.Meter // counts the tokens, starting again with each continuation of an OpenAI stream
	shape         meter.Shape // see Expect
	hidesRunning  hiding
	relaysRunning bool // see RelayRunningCounts
	hidesUsage    bool // see HideUsage
	appendsUsage  bool // see AppendUsage

	stopped     bool // a stop string spanned an interruption; the pod is still generating
	closing     bool // the final event was lost and must be synthesized
	done        bool // [DONE] was seen
	sawEvent    bool // an event was seen
	expectsDone bool // an OpenAI event was seen, so [DONE] is expected
	final       bool // the gRPC response carried the final marker
	// mayHaveEnded means that the current pod has sent a finish reason, an error, or an event that could not be decoded.
	mayHaveEnded bool
}

// kept holds the values from the first pod's events that later pods' events
// must repeat.
type kept struct {
	id, created []byte
	input       []byte       // prompt token count
	carried     int          // output tokens of earlier pods, which this pod counts as prompt
	thought     int          // those of them that are reasoning
	continued   bool         // an OpenAI stream was continued, so carried is valid
	before      usage.Tokens // the usage at the latest interruption
}

// Open parses the client's body, which it retains. It always returns a Session; one that cannot
// be resumed passes events unchanged.
func Open(p Profile, l Limits, body []byte) *Session { return open(p, l, false, body) }

func open(p Profile, l Limits, unary bool, body []byte) *Session {
	s := &Session{request: parseRequest(p, unary, body)}
	r := s.request
	if l.Resumes < 1 {
		r.refuse(ReasonOff, "", true)
	}
	s.limits, s.limit, s.many, s.stops = l, r.limit, r.many, r.stops
	s.reason, s.detail = r.reason, label(r.detail)
	s.strip = r.missingFields()
	if p.Cumulative {
		s.meter.Accumulate()
	}
	return s
}

// Refusal returns why the response cannot be resumed, or "" if it currently can.
func (s *Session) Refusal() Reason {
	switch {
	case s.reason != "":
		return s.reason
	case s.uncounted:
		return ReasonCount
	case s.request.greedy:
		return ""
	default:
		return s.obstacle()
	}
}

// Detail returns the name of the parameter that prevents resumption. It is client input, so do
// not use it as a metric label.
func (s *Session) Detail() string { return s.detail }

// Counts returns the statistics so far.
func (s *Session) Counts() Counts {
	c := Counts{Resumes: s.resumes.Count(), Tokens: s.tokens, Exact: !s.estimate, Text: s.length}
	c.InputTokens, _ = asCount(s.kept.input)
	return c
}

// Body returns the request for the first pod: the client's body, modified only to ask for
// missing token counts. Call it before the first event.
func (s *Session) Body() []byte { return s.request.first() }

// Stopped reports whether the response ended with a stop string that spans two pods' output.
// The pod cannot detect that, so the caller must disconnect from it and call Finish.
func (s *Session) Stopped() bool { return s.stopped }

// Done reports whether the pod has sent the last event of an OpenAI, Messages or Responses stream.
func (s *Session) Done() bool { return s.done }

// Event converts one complete event to output for the client: the same slice if nothing
// changes, and nil once Stopped or if the event is withheld. The output may begin with events that
// were withheld. An in-band error is returned as a *PodError. out is then the
// event to relay if the stream is not resumed, or nil if Terminal should be sent. A
// continuation that does not fit the delivered text yields a *RefusalError.
func (s *Session) Event(event []byte) (out []byte, err error) {
	d := s.request.dialect
	if s.stopped {
		return nil, nil
	}
	if s.reason != "" {
		s.request.forget()
	}
	s.sawEvent = true
	e := sse.Parse(event)
	if !e.Silent {
		s.dropFrame()
	}
	if s.Probing() {
		return nil, s.probeEvent(event, e)
	}
	if d != nil && d.choices && !s.done && bytes.Equal(e.Data, doneMark) {
		if s.engine.HidesAborts && !s.mayHaveEnded {
			return nil, ErrAborted
		}
		out, err = s.releaseBefore(s.beforeDone(event))
		s.done = err == nil
		return out, err
	}
	if e.Silent || s.done {
		return event, nil
	}
	index := eventIndexes.Get().(*eventIndex)
	defer eventIndexes.Put(index)
	o, ok := indexObject(e.Data, index.top[:])
	if d != nil && d.blocks != nil {
		return s.blockEvent(event, e, o)
	}
	if !ok || e.Named {
		s.disable(ReasonEvent)
	}
	if failed := podError(o); failed != nil {
		s.queue, s.mayHaveEnded = queue{}, true
		return event, failed
	}
	var a decodedEvent
	if ok && d != nil {
		s.expectsDone = s.expectsDone || d.choices && o.value("choices") != nil
		a, ok = d.readInto(o, index)
	}
	s.mayHaveEnded = s.mayHaveEnded || !ok || a.finish != ""
	if !ok || d == nil {
		if s.meterEvent(o, outputSize(o)-s.repeatedText(o)); s.queue.calls {
			return s.hold(event)
		}
		return s.convertUnknown(event, e, o), nil
	}
	s.meterDecoded(o, &a)
	switch {
	case isAborted(a.finish) && (d.choices || s.reason == "" || s.addedInputs()):
		return nil, ErrAborted
	case s.queue.calls, s.holdsCalls && a.other == ReasonTools:
		return s.holdChunk(event, o, a)
	}
	return s.convert(event, e, o, a)
}

// isHiddenUsage reports whether an event is the chunk that [Session.HideUsage] withholds.
func (s *Session) isHiddenUsage(o object) bool {
	if !s.hidesUsage || isEmpty(o.value("usage")) {
		return false
	}
	isRunningCount := s.hidesRunning.usage || isZeroUsage(o.value("usage"))
	onlyCounts := !isRunningCount && isBlankChoice(o.value("choices"))
	return onlyCounts || isEmpty(o.value("choices"))
}

// convertUnknown returns the client's output for an event that the dialect cannot decode.
func (s *Session) convertUnknown(event []byte, e sse.Event, o object) []byte {
	if s.isHiddenUsage(o) {
		return nil
	}
	s.disable(ReasonEvent)
	if hidden := s.appendHidden(nil, o, false); hidden != nil && e.To > 0 {
		return replaceData(event, e, o.with(hidden...))
	}
	return event
}

// convert records a decoded event as delivered and returns the client's output for it.
func (s *Session) convert(event []byte, e sse.Event, o object, a decodedEvent) ([]byte, error) {
	if s.isHiddenUsage(o) {
		return nil, nil
	}
	fresh := a.portion
	if s.resumes.Count() > 0 {
		var fits bool
		if fresh, fits = s.skipOverlap(a); !fits {
			return nil, s.refuse(ReasonSeam)
		}
	}
	if a.other != "" {
		s.disable(a.other)
	}
	data := s.rewrite(o, a, fresh)
	s.keepFrame(event, e, o, a)
	s.counted = s.counted || s.finish != "" && s.isFinalUsage(o, a)
	if data == nil {
		return nil, nil
	}
	return withData(event, e, data), nil
}

// withData returns an event with other data, or the same slice if the data is the same.
func withData(event []byte, e sse.Event, data []byte) []byte {
	switch {
	case bytes.Equal(data, e.Data):
		return event
	case e.To > 0:
		return replaceData(event, e, data)
	}
	data = bytes.ReplaceAll(data, []byte("\n"), []byte(" "))
	if name := sse.PeekType(event); e.Named && name != "" {
		return sse.Append([]byte("event: "+name+"\n"), data)
	}
	return sse.Append(nil, data)
}

// replaceData returns a copy of an event with one data line, in which that line has other data.
func replaceData(event []byte, e sse.Event, data []byte) []byte {
	return slices.Concat(event[:e.From], data, event[e.To:])
}

// Skip records that output bypassed Event, such as an oversized event. It disables resumption.
func (s *Session) Skip() {
	s.mayHaveEnded = true
	s.disable(ReasonEvent)
}

// rewrite records a decoded event and returns its JSON for the client, or nil to send nothing. in is the
// part of the event that is new to the client.
func (s *Session) rewrite(o object, a decodedEvent, in portion) []byte {
	inner, outer := make([]change, 0, 8), make([]change, 0, 8) // on the stack
	if a.silent {                                              // an event without text, such as OpenAI's usage chunk
		return o.with(s.matchFirstPod(o)...)
	}
	in.last = s.final
	if s.kept.input == nil {
		s.kept.input = bytes.Clone(a.input)
	}
	d := s.request.dialect
	switch {
	case d.choices:
		// OpenAI's events carry no token count. Count one token per event with text, as a lower
		// bound until probes measure the text.
		in.tokens, s.estimate = min(1, len(a.text)+len(a.thought)), true
	case a.tokens < 0 && !d.stepwise:
		s.uncounted = true
	}
	continues := d.choices && s.resumes.Count() > 0 && s.length > 0
	text, stopped := s.add(s.delta(in))
	if continues && text == "" && in.thought == "" && s.finish == "" && a.other == "" {
		return nil // drop a continuation's empty event, such as a second role chunk
	}
	if continues && !isEmpty(a.delta.value("role")) {
		inner = append(inner, change{"role", nil})
	}
	if in.thought != a.thought {
		inner = append(inner, a.replaceThought(in.thought)...)
	}
	if s.stopped = stopped; stopped && (a.finishes || d.choices) {
		inner = append(inner, change{s.request.dialect.finish, appendQuoted(nil, finishStop)})
	}
	s.sent += len(text)
	if full := s.full(a.text, text); full != a.text {
		inner = append(inner, change{s.request.dialect.text, appendQuoted(nil, full)})
	}
	if s.resumes.Count() > 0 && a.tokens >= 0 {
		if reported := s.tokensToReport(a.tokens); reported != a.tokens {
			s.meter.Step(0, reported-a.tokens)
			outer = append(outer, change{s.request.dialect.tokens, count(reported)})
		}
	}
	outer = s.appendStripped(append(outer, s.matchFirstPod(o)...))
	outer = s.appendHidden(outer, o, a.finish != "")
	data := s.request.dialect.join(o, a, inner, outer)
	if !d.choices || text != "" || in.thought != "" {
		s.saveTemplate(data)
	}
	return data
}

// appendStripped appends the changes that remove the fields that the client did not ask for.
func (s *Session) appendStripped(changes []change) []change {
	for _, field := range s.strip {
		changes = append(changes, change{field, nil})
	}
	return changes
}

// delta reduces a cumulative event to its new text.
func (s *Session) delta(in portion) portion {
	if !s.request.profile.Cumulative {
		return in
	}
	// A partial character appears as U+FFFD until it is complete.
	text := strings.TrimRight(in.text, "\uFFFD")
	if !strings.HasPrefix(text, s.pod) {
		// The pod changed text that it had already sent. Relay the event unchanged.
		s.disable(ReasonEvent)
		s.pod, s.sent, s.seam, s.held = "", 0, "", ""
	}
	in.text, s.pod = text[len(s.pod):], text
	return in
}

// full returns the value for the text field of the client's event. pod is the
// field's value in the pod's event, and text is the part that is new to the
// client.
func (s *Session) full(pod, text string) string {
	switch {
	case !s.request.profile.Cumulative:
		return text
	case s.resumes.Count() == 0:
		return pod
	}
	return s.prefix + s.pod[:s.sent]
}

// matchFirstPod returns the changes that make a later pod's event consistent with the first pod's.
func (s *Session) matchFirstPod(o object) []change {
	d := s.request.dialect
	if d.choices && s.template == nil && (s.length == 0 || s.reason == "") {
		// Record the ID that later pods must repeat. Until text is sent, a retry may still replace
		// it.
		s.kept.id, s.kept.created = bytes.Clone(o.value("id")), bytes.Clone(o.value("created"))
	}
	if s.resumes.Count() == 0 {
		return nil
	}
	var list []change
	if s.kept.input != nil && d.input != "" && o.value(d.input) != nil {
		list = append(list, change{d.input, s.kept.input})
	}
	if !d.choices {
		return list
	}
	for name, raw := range map[string][]byte{"id": s.kept.id, "created": s.kept.created} {
		if raw != nil && o.value(name) != nil {
			list = append(list, change{name, raw})
		}
	}
	list = append(list, change{"timings", nil}) // drop llama.cpp's timings, which cover only this pod
	if usage, ok := parseObject(o.value("usage")); ok {
		list = append(list, change{"usage", s.wholeUsage(usage, "prompt_tokens", "completion_tokens")})
	}
	return list
}

// saveTemplate saves the first event as the template for synthesized events.
func (s *Session) saveTemplate(data []byte) {
	if s.template != nil || s.reason != "" {
		return
	}
	o, _ := parseObject(data) // read rejects the zero object
	if a, ok := s.request.dialect.read(o); ok {
		empty := []change{{s.request.dialect.text, []byte(`""`)}, {"role", nil}, {reasoning, nil}, {reasoningContent, nil}}
		s.template = bytes.Clone(s.request.dialect.join(o, a, empty, nil))
	}
	if s.template == nil || len(s.template) > maxFrame {
		s.template = nil
		s.disable(ReasonEvent)
	}
}

// Continue returns the body for the next pod, which must have the same fingerprint. Its error
// is ErrComplete, ErrSpent or a *RefusalError. If that pod is unreachable, send the same body
// to another without calling Continue again. For an OpenAI stream the body is a probe; see
// [Session.Probing].
func (s *Session) Continue(now time.Time) ([]byte, error) {
	if s.dropFrame(); s.done {
		return nil, ErrComplete
	}
	s.queue, s.blocks.pod = queue{}, podBlocks{}
	ended, probed := s.finish != "", s.request.dialect.probed()
	if ended && s.lacksUsage() || !ended && (s.uncounted || probed && !s.supported) {
		return nil, s.refuse(ReasonCount)
	}
	if probed && s.request.dialect.converses() && bytes.Contains(s.delivered, []byte("think>")) {
		s.disable(ReasonReasoning) // a template would alter <think> blocks sent back as prompt
	}
	left, err := s.cut(now)
	if !ended && s.finish != "" && s.estimate && s.request.wantsFinish {
		s.finish = "" // only the pod could have reported the finish reason
		return nil, s.refuse(ReasonCount)
	}
	if err != nil {
		s.closing = s.closing || !ended && s.finish != ""
		return nil, err
	}
	if probed {
		return s.continueOutput()
	}
	if s.request.profile.Cumulative {
		s.prefix, s.pod, s.sent = string(s.delivered), "", 0
		s.meter.Accumulate()
	}
	return s.request.continued(prefill{text: s.delivered, answers: len(s.delivered) > 0}, left), nil
}

// Finish returns the final output of a stream that is complete or ended cleanly: withheld text,
// a replacement for a lost final event, and OpenAI's [DONE]. If the response is incomplete, it
// returns ErrCut and changes nothing, so Continue may follow.
func (s *Session) Finish() ([]byte, error) {
	d := s.request.dialect
	if d == nil {
		return nil, nil
	}
	if s.incomplete() {
		return nil, ErrCut
	}
	if s.Probing() {
		return nil, nil
	}
	text := s.held
	s.seam, s.held = "", ""
	s.recordText(text)
	s.sent += len(text)
	var out []byte
	if text != "" || s.closing && s.request.wantsFinish {
		out = sse.Append(nil, s.ending(s.full("", text)))
	}
	s.closing = false
	if d.choices && !s.done && s.finish != "" {
		out, s.done = sse.Append(out, doneMark), true
	}
	return out, nil
}

// addedInputs reports whether the request was changed to get the fields, including the finish reason, that resumption needs.
func (s *Session) addedInputs() bool {
	return len(s.strip) > 0 && s.request.reason == "" && s.request.dialect.hasReturnInputs
}

// lacksUsage reports whether the client asked for usage and has not received it.
func (s *Session) lacksUsage() bool { return s.request.usage && !s.counted }

// incomplete reports whether the response would be incomplete if it ended now.
func (s *Session) incomplete() bool {
	switch d := s.request.dialect; {
	case s.Probing():
		return !s.probe.reply.ended && s.probe.reply.tokens == 0
	case s.done:
		return false
	case d.blocks != nil:
		return !s.blocks.untyped
	case s.finish != "":
		return s.lacksUsage()
	case d.choices:
		// A stream in OpenAI's format must end with [DONE]. A stream whose events are all in
		// another format is taken to be complete.
		return s.expectsDone || !s.sawEvent
	case s.reason != "":
		return false // unknown format, so trust the clean end
	default:
		return s.addedInputs() || s.request.wantsFinish
	}
}

// ending synthesizes the JSON of a final event with the given text.
func (s *Session) ending(text string) []byte {
	d := s.request.dialect
	o, _ := parseObject(s.template) // read rejects the zero object
	a, ok := d.read(o)
	if !ok {
		return nil
	}
	inner := []change{{d.text, appendQuoted(nil, text)}}
	var outer []change
	if s.finish != "" && s.request.wantsFinish {
		inner = append(inner, change{d.finish, appendQuoted(nil, s.finish)})
	}
	if a.tokens >= 0 {
		outer = append(outer, change{d.tokens, []byte("0")})
	}
	return d.join(o, a, inner, outer)
}

// Terminal returns the error event that ends a stream that cannot be resumed.
// OpenAI's clients raise an exception for the event's "error" member. No [DONE]
// follows, since that would signal success. If a partial event bypassed the
// session, the caller must send a blank line first.
func (s *Session) Terminal(cause string) []byte {
	switch d := s.request.dialect; {
	case !d.probed():
		return sse.Append(nil, fmt.Appendf(nil, `{"error":%s,`+interrupted+`}`, appendQuoted(nil, cause)))
	case d.blocks != nil:
		return namedEvent(d.blocks.failure(cause, s.blocks.sequence))
	default:
		return sse.Append(nil, fmt.Appendf(nil, `{"error":%s}`, openAIError(cause)))
	}
}

// interrupted is the members that mark an error as the end of a stream that could not be resumed.
const interrupted = `"code":"stream_interrupted","resumable":false`

func openAIError(cause string) []byte {
	return fmt.Appendf(nil, `{"message":%s,"type":"server_error","param":null,`+interrupted+`}`, appendQuoted(nil, cause))
}
