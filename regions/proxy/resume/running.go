package resume

import (
	"bytes"
	"slices"

	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// These are the request options for running counts: counts in every event, which are known even if the
// client disconnects.
const (
	continuousUsage = "continuous_usage_stats"
	timingsPerToken = "timings_per_token"
)

// hiding says which running counts the client did not ask for.
type hiding struct{ usage, timings bool }

// Expect sets the shape of the next pod's response. It returns body, the request for that pod, changed to ask for
// the running counts that shape names, or nil if it needs no change. The client does not receive those counts.
// Call it after [Session.AskUsage], and pass that method's result if there is one.
func (s *Session) Expect(body []byte, shape meter.Shape) (asking []byte) {
	r := s.request
	s.shape, s.hidesRunning = shape, hiding{}
	s.meter.Expect(shape)
	if !r.mayAsk || s.Probing() {
		return nil
	}
	switch shape.Running {
	case meter.NotRunning:
	case meter.RunningPeer:
		s.hidesRunning = hiding{usage: !r.running, timings: !r.timings}
	case meter.RunningTimings:
		if top, ok := parseObject(body); ok && !r.timings {
			s.hidesRunning.timings = true
			return top.with(change{timingsPerToken, []byte("true")})
		}
	case meter.RunningUsage:
		top, _ := parseObject(body)
		if options, ok := parseObject(top.value(streamOptions)); ok && !r.running && bytes.Equal(options.value("include_usage"), []byte("true")) {
			s.hidesRunning.usage = true
			return top.with(change{streamOptions, options.with(change{continuousUsage, []byte("true")})})
		}
	}
	return nil
}

// RelayRunningCounts leaves running counts in the events of unfinished choices. It serves a peer region that needs
// them for its own records, and that removes them.
func (s *Session) RelayRunningCounts() { s.relaysRunning = true }

// appendHidden appends the changes that remove unrequested running counts from an event with a choice. last
// reports that the event ends that choice.
func (s *Session) appendHidden(changes []change, o object, last bool) []change {
	if s.hidesUsage && isZeroUsage(o.value("usage")) {
		return append(changes, change{"usage", nil})
	}
	if s.hidesRunning == (hiding{}) || s.relaysRunning && !last || s.shape.Running == meter.RunningPeer && last {
		return changes
	}
	if s.hidesRunning.usage && !isEmpty(o.value("usage")) {
		changes = append(changes, change{"usage", nil})
	}
	if s.hidesRunning.timings && !last && o.value("timings") != nil { // the last event has them unasked
		changes = append(changes, change{"timings", nil})
	}
	return changes
}

// runningCounts returns the member of an event that has counts, if any. ok is false if the event cannot be a
// frame, because its counts do not cover its output or are not in one object that follows the choice.
func (s *Session) runningCounts(o object) (in meter.Member, ok bool) {
	at := slices.IndexFunc(countMembers[:], func(m meter.Member) bool { return !isEmpty(o.value(string(m))) })
	if at < 0 {
		return "", true
	}
	in = countMembers[at]
	alone := in == meter.TimingsMember || o.value("timings") == nil
	plain := o.value(string(in))[0] == '{' && bytes.IndexByte(o.value(string(in)), '\\') < 0
	return in, alone && plain && s.request.dialect.choices && o.find(string(in)) > o.find("choices") && !s.meter.Tokens().Estimated
}

// pattern matches the JSON objects that differ from a given one only in their numbers. It holds the text
// between those. A number that starts with 0 is part of that text, because engines use 0 for an absent count.
type pattern [][]byte

func patternOf(object []byte) (parts pattern) {
	object = bytes.Clone(object)
	from := 0
	for at := 1; at < len(object); at++ {
		end, variable := digitsAt(object, at)
		if variable {
			parts, from = append(parts, object[from:at]), end
		}
		at = end
	}
	return append(parts, object[from:])
}

// match returns the object with which p begins, or nil if it does not fit.
func (parts pattern) match(p []byte) []byte {
	at := 0
	for i, part := range parts {
		variable := true
		if i > 0 {
			at, variable = digitsAt(p, at)
		}
		if !variable || !bytes.HasPrefix(p[at:], part) {
			return nil
		}
		at += len(part)
	}
	return p[:at]
}

// digitsAt returns the end of the digits at p[from:], and whether they are a fraction or a plausible count.
func digitsAt(p []byte, from int) (end int, variable bool) {
	const maxDigits = 9
	end = from
	for end < len(p) && p[end]-'0' <= 9 {
		end++
	}
	return end, end > from && (p[from-1] == '.' || p[from] != '0' && end-from <= maxDigits)
}
