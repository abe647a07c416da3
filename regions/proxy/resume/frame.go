package resume

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// frame is an event that carries nothing but text, without that text. Nearly all events of a stream have
// the same frame, and comparing bytes with it costs a fraction of parsing them.
type frame struct {
	pod, client   halves // client is zero if the event is relayed unchanged
	tokens        int    // for progress.tokens
	input, output int    // for meter.Step
	// If the event has running counts, they are the value of the member countsIn. pod.after then ends before that
	// value, and tail follows it.
	countsIn meter.Member
	tail     []byte
	counts   pattern
	misses   int // frames in a row that fitted no further event
}

// halves are the parts of an event before and after the content of its text string.
type halves struct{ before, after []byte }

// maxMisses is how many frames in a row may go unused before a session stops making them. Some servers
// put random padding or a precise time in every event.
const maxMisses = 4

// keepFrame records the frame of an event that [Session.Event] has just relayed, if another event with that
// frame would affect the session only by its text and token count.
func (s *Session) keepFrame(event []byte, e sse.Event, o object, a decodedEvent) {
	switch {
	case s.frame.misses >= maxMisses, s.resumes.Count() > 0, s.request.profile.Cumulative, s.many, s.final:
		return
	case a.text == "", a.thought != "", a.other != "", s.finish != "":
		return
	case e.To == 0, e.Named, len(event) > maxFrame, event[len(event)-1] != '\n':
		return
	}
	countsIn, ok := s.runningCounts(o)
	if !ok {
		return
	}
	const mark = "\x00" // occurs nowhere in valid JSON
	d := s.request.dialect
	split := func(outer []change) halves {
		data := d.join(o, a, []change{{d.text, []byte(`"` + mark + `"`)}}, outer)
		at, text := e.From+bytes.Index(data, []byte(mark)), replaceData(event, e, data)
		return halves{text[:at], text[at+len(mark):]}
	}
	s.frame = frame{tokens: a.tokens, countsIn: countsIn, misses: s.frame.misses + 1}
	if countsIn == "" {
		s.frame.pod = split(nil)
	} else {
		s.frame.pod = split([]change{{string(countsIn), []byte(mark)}})
		s.frame.counts = patternOf(o.value(string(countsIn)))
		s.frame.pod.after, s.frame.tail, _ = bytes.Cut(s.frame.pod.after, []byte(mark))
	}
	if removed := s.appendHidden(s.appendStripped(nil), o, false); removed != nil {
		s.frame.client = split(removed)
	}
	if d.choices || a.tokens < 0 {
		s.frame.tokens = 1
	}
	if !d.choices {
		s.frame.input, s.frame.output = stepCounts(o)
	}
}

// dropFrame makes the next event go through [Session.Event].
func (s *Session) dropFrame() { s.frame.pod = halves{} }

// Repeat is a shortcut for [Session.Event]. If p begins with a whole event that differs from the previous
// one only in its text and running counts, and that does not change [Session.Refusal], Repeat handles it and returns its length.
// Otherwise n is 0. The output for the client is a part of p, or is appended to spare.
func (s *Session) Repeat(p, spare []byte) (out []byte, n int) {
	f := &s.frame
	if f.pod.before == nil || !bytes.HasPrefix(p, f.pod.before) {
		return nil, 0
	}
	from := len(f.pod.before)
	to := from + jsontext.StringRun(p[from:])
	if to == from || to > maxFrame || !bytes.HasPrefix(p[to:], f.pod.after) || !utf8.Valid(p[from:to]) {
		return nil, 0
	}
	n = to + len(f.pod.after)
	var counts []byte
	if f.countsIn != "" {
		if counts = f.counts.match(p[n:]); counts == nil || !bytes.HasPrefix(p[n+len(counts):], f.tail) {
			return nil, 0
		}
		n += len(counts) + len(f.tail)
	}
	text := string(p[from:to]) // on the stack, if it is short
	if strings.IndexByte(text, '\\') >= 0 {
		text = decode(p[from-1 : to+1])
	}
	if s.reason != "" {
		s.request.forget()
	} else if len(s.delivered)+len(text) > s.limits.Text {
		return nil, 0
	}
	f.misses = 0
	if counts != nil {
		s.meter.Running(f.countsIn, counts)
	} else {
		s.meter.Event(len(text))
		s.meter.Step(f.input, f.output)
	}
	s.tokens, s.lag = s.tokens+f.tokens, 0
	s.recordText(text)
	s.sent += len(text)
	if f.client.before == nil {
		return p[:n:n], n
	}
	return append(append(append(spare, f.client.before...), p[from:to]...), f.client.after...), n
}
