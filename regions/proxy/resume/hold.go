package resume

import (
	"bytes"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// maxHeld bounds the bytes of withheld events. It is enough for tool calls of about 50,000 tokens. Longer ones
// are streamed.
const maxHeld = 16 << 20

// queue holds events of the current pod that the client will get later, or never if that pod is lost. They have
// been metered, but affect nothing else until they are released.
type queue struct {
	events   [][]byte
	size     int
	calls    bool // it has part of a tool call, so everything waits for the end of the response
	finished bool // it has a chat's finish reason
}

// HoldCalls makes the session withhold tool calls, and all that follows them, until the response is complete. If the
// pod is lost before that, the next pod generates them again. Call it before the first event.
func (s *Session) HoldCalls() { s.holdsCalls = true }

// Withholds reports whether events of the current pod are waiting to be relayed.
func (s *Session) Withholds() bool { return len(s.queue.events) > 0 }

// Reset prepares for another pod's response to the latest body. It discards what has been withheld.
func (s *Session) Reset() {
	if s.request.dialect.probed() && s.resumes.Count() == 0 { // the client has nothing, so the response starts again
		s.meter = meter.Meter{}
		s.meter.Expect(s.shape)
	}
	s.queue, s.blocks.pod, s.mayHaveEnded = queue{}, podBlocks{}, false
}

// hold withholds an event. It releases everything if that event does not fit.
func (s *Session) hold(event []byte) ([]byte, error) {
	s.queue.events = append(s.queue.events, bytes.Clone(event))
	if s.queue.size += len(event); s.queue.size <= maxHeld {
		return nil, nil
	}
	s.holdsCalls = false
	return s.release()
}

// holdChunk withholds a chat chunk that is or follows a tool call, until the response is complete.
func (s *Session) holdChunk(event []byte, o object, a decodedEvent) ([]byte, error) {
	q := &s.queue
	s.reasoned = s.reasoned || !q.calls && a.thought == ""
	q.calls, q.finished = true, q.finished || a.finish != "" && !s.many
	complete := q.finished && (!s.request.usage || s.isFinalUsage(o, a))
	if out, err := s.hold(event); !complete || !s.Withholds() {
		return out, err
	}
	return s.release()
}

// release returns the client's output for the withheld events.
func (s *Session) release() (out []byte, err error) {
	events, sequence := s.queue.events, s.blocks.sequence
	s.queue = queue{}
	for _, event := range events {
		converted, err := s.convertHeld(event)
		if err != nil {
			s.blocks.sequence = sequence
			return nil, err
		}
		out = append(out, converted...)
		s.dropFrame()
	}
	return out, nil
}

func (s *Session) convertHeld(event []byte) ([]byte, error) {
	d, e := s.request.dialect, sse.Parse(event)
	o, _ := parseObject(e.Data)
	if d.blocks != nil {
		return s.convertStep(event, e, o, d.blocks.read(typeOf(o, event), o))
	}
	a, ok := d.read(o)
	if !ok {
		return s.convertUnknown(event, e, o), nil
	}
	return s.convert(event, e, o, a)
}

// releaseBefore returns the output for the withheld events, followed by event.
func (s *Session) releaseBefore(event []byte) ([]byte, error) {
	if !s.Withholds() {
		return event, nil
	}
	out, err := s.release()
	if err != nil {
		return nil, err
	}
	return append(out, event...), nil
}
