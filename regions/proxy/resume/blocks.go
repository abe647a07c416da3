package resume

import (
	"bytes"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

// A stream of the Messages or Responses API is a series of blocks, each of which is opened, extended by deltas and
// closed. The events between two deltas wait for the second, so a stream is always interrupted inside a block, and the
// closing events of a pod that fails are never relayed. This file follows such a stream, and splice.go joins a
// continuation to it.

// blockAPI is what differs between the APIs whose streams consist of blocks.
type blockAPI interface {
	// judge returns why a parameter prevents resumption, or "". known is false if the parameter table decides.
	judge(name string, raw []byte) (why Reason, known bool)
	// prefill returns the changes to a request that make the model continue p. prompt is the request's own.
	prefill(prompt []byte, p prefill) []change
	// read interprets an event of the given type.
	read(kind []byte, o object) step
	// extend returns the change that replaces the text of a delta.
	extend(o object, b *block, text string) change
	// closing returns the data of the events that close a block with all its text. It may update the block's item.
	closing(b *block, status string) [][]byte
	// ending returns the changes that make a continuation's summary or last event describe the whole response,
	// or false if it cannot read the event.
	ending(s *Session, o object) ([]change, bool)
	// failure returns the data of an error event.
	failure(cause string, sequence int) []byte
}

// role is what an event does to the structure of a response.
type role uint8

const (
	roleOther   role = iota // output that is not understood
	roleBegin               // precedes the first block
	rolePing                // does nothing
	roleOpen                // opens a block
	roleDelta               // adds output to a block
	roleDetail              // belongs to the opening or closing of a block
	roleClose               // is the last event of a block
	roleSummary             // follows the last block
	roleEnd                 // ends the response
)

// blockKind is the kind of output in a block.
type blockKind uint8

const (
	kindOther blockKind = iota // also stands for any kind, in an event that does not tell
	kindThought
	kindText
	kindCall // of a tool that the client runs
)

// step is an interpreted event. Its slices refer to that event.
type step struct {
	role    role
	kind    blockKind
	key     []byte // identifies the block among those of its pod
	index   []byte // the block's position, if the event has it
	text    string // of a delta
	item    []byte // the Responses API's object for a block that is opened or closed
	aborted bool   // a summary or last event shows that the engine dropped the request
}

// block is a block as the client knows it.
type block struct {
	kind   blockKind
	index  int
	item   []byte // see step
	closed bool
	key    []byte // see step; nil if the current pod has not mentioned the block
	// inherited means that an earlier pod opened the block, so the session closes it. text is then all its output.
	inherited bool
	text      []byte
}

// blocks is the structure of the response that the client has received.
type blocks struct {
	list     []*block
	size     int      // bytes kept in list
	begun    bool     // the client has an event
	spliced  bool     // the current pod continues what another has begun
	sequence int      // of the next event
	numbered bool     // events have sequence numbers and output indexes
	untyped  bool     // an oversized event may have been the last
	piece    string   // type of the oversized event that is being relayed
	identity []change // the members that identify the first pod's response
	pod      podBlocks
}

// podBlocks describes the current pod's response.
type podBlocks struct {
	deltas  int  // with text or reasoning
	aborted bool // see step
	opened  bool // it has opened a block of its own
}

// typeOf returns the type of an event whose data is o.
func typeOf(o object, event []byte) []byte {
	if raw := o.value("type"); len(raw) > 1 && raw[0] == '"' {
		return raw[1 : len(raw)-1]
	}
	return []byte(sse.PeekType(event))
}

// blockEvent is [Session.Event] for a stream of blocks.
func (s *Session) blockEvent(event []byte, e sse.Event, o object) ([]byte, error) {
	kind := typeOf(o, event)
	st := s.request.dialect.blocks.read(kind, o)
	s.meterStep(kind, e.Data, st)
	if failed := blockError(kind, o); failed != nil {
		return s.relayError(event, e, o, failed), failed
	}
	if s.aborts(st, o) {
		return nil, ErrAborted
	}
	q := &s.queue
	call := st.kind == kindCall && s.holdsCalls
	q.calls, s.reasoned = q.calls || call, s.reasoned || call
	// A server's own tool must not run twice, so its events are not held with a call.
	final := st.role == roleEnd || st.role == roleOpen && st.kind == kindOther
	if !final && (q.calls || s.defers(st)) {
		return s.hold(event)
	}
	if !s.Withholds() {
		return s.convertStep(event, e, o, st)
	}
	q.events = append(q.events, event)
	return s.release()
}

// defers reports whether an event waits for the next output.
func (s *Session) defers(st step) bool {
	switch {
	case s.request.stateful: // the client may need the response's ID at once
		return false
	case st.role == rolePing:
		return s.Withholds() || !s.blocks.begun
	case st.role == roleOpen:
		return st.kind != kindCall
	default:
		return st.role != roleDelta && st.role != roleOther
	}
}

// aborts reports whether an event ends a response that the engine has dropped.
func (s *Session) aborts(st step, o object) bool {
	pod, r := &s.blocks.pod, s.request
	switch {
	case st.role == roleDelta && st.text != "":
		pod.deltas++
	case st.role == roleSummary:
		pod.aborted = st.aborted
	case st.role == roleEnd && s.engine.HidesAborts && !r.endsOnText && (s.limit == 0 || s.tokens < s.limit):
		pod.aborted = looksAborted(o, pod.deltas)
	}
	return st.role == roleEnd && (st.aborted || pod.aborted)
}

// blockError returns the error in an event, or nil.
func blockError(kind []byte, o object) *PodError {
	if failed := podError(o); failed != nil {
		return failed
	}
	var detail object
	switch string(kind) {
	case "error":
		detail = o
	case "response.failed":
		response, _ := parseObject(o.value("response"))
		detail, _ = parseObject(response.value("error"))
	default:
		return nil
	}
	text, _ := asString(detail.value("message"))
	return classifyError(text, detail, 0)
}

// relayError returns what the client gets for an error event if the response is not resumed or retried.
func (s *Session) relayError(event []byte, e sse.Event, o object, failed *PodError) (out []byte) {
	held := s.queue.events
	s.queue = queue{}
	d := s.request.dialect
	if d == Messages().dialect && sse.PeekType(event) != "error" {
		return s.Terminal(failed.Text) // Anthropic's SDKs ignore an error by any other name
	}
	if len(held) == 0 && !s.blocks.spliced {
		return event
	}
	next := s.blocks.sequence
	for _, earlier := range held {
		if o, _ := parseObject(sse.Parse(earlier).Data); !s.blocks.begun && d.blocks.read(typeOf(o, earlier), o).role == roleBegin {
			out, next = append(out, earlier...), next+1
		}
	}
	var changes []change
	if o.value(sequenceNumber) != nil {
		changes = append(changes, change{sequenceNumber, count(next)})
	}
	if s.blocks.spliced {
		whole, _ := d.blocks.ending(s, o) // only some errors have a response
		changes = append(changes, whole...)
	}
	return append(out, withData(event, e, o.with(changes...))...)
}

// convertStep records an event as delivered and returns the client's output for it.
func (s *Session) convertStep(event []byte, e sse.Event, o object, st step) ([]byte, error) {
	if s.blocks.spliced {
		return s.splice(event, e, o, st)
	}
	t := &s.blocks
	n, numbered := asCount(o.value(sequenceNumber))
	if numbered {
		t.sequence, t.numbered = n, true
	}
	t.sequence++
	t.begun = true
	switch st.role {
	case roleOpen:
		if n, ok := asCount(st.index); ok && n != len(t.list) {
			s.disable(ReasonEvent)
		}
		if s.reason == "" {
			s.openBlock(st)
		}
	case roleClose:
		if b := t.find(st); b != nil {
			s.closeBlock(b, st.item)
		}
	case roleBegin:
		t.identity = identity(o)
	default:
		s.noteOutput(st)
	}
	return event, nil
}

// noteOutput records an event that does not change the list of blocks.
func (s *Session) noteOutput(st step) {
	s.estimate = true
	switch {
	case st.role == roleEnd:
		s.done = true
	case st.role == roleOther:
		s.disable(ReasonEvent)
	case st.role != roleDelta:
	case st.kind == kindThought:
		s.add(portion{thought: st.text, tokens: 1})
	case st.kind == kindText:
		s.add(portion{text: st.text, tokens: 1})
	default:
		s.disable(ReasonTools)
	}
}

// openBlock records a new block. Only reasoning followed by text can be sent to another pod.
func (s *Session) openBlock(st step) {
	t := &s.blocks
	switch {
	case st.kind == kindCall:
		s.disable(ReasonTools)
	case st.kind == kindOther, slices.ContainsFunc(t.list, func(b *block) bool { return b.kind >= st.kind }):
		s.disable(ReasonEvent)
	}
	const overhead = 128
	t.list = append(t.list, &block{kind: st.kind, index: len(t.list), key: append([]byte{}, st.key...), item: bytes.Clone(st.item)})
	t.size += overhead + len(st.key) + len(st.item)
	t.pod.opened = true
}

// closeBlock records the end of a block.
func (s *Session) closeBlock(b *block, item []byte) {
	b.closed = true
	if s.reason == "" || s.blocks.spliced {
		s.blocks.size += len(item) - len(b.item)
		b.item = bytes.Clone(item)
	}
}

// find returns the block to which an event of the current pod refers, or nil.
func (t *blocks) find(st step) *block {
	for _, b := range slices.Backward(t.list) {
		if b.key != nil && bytes.Equal(b.key, st.key) && (st.kind == b.kind || st.kind == kindOther) {
			return b
		}
	}
	return nil
}

// Piece is [Session.Event] for part of an event that is too large to parse. first and last say which part. It
// disables resumption. Its error is a *RefusalError.
func (s *Session) Piece(piece []byte, first, last bool) ([]byte, error) {
	t := &s.blocks
	if t.spliced { // the event cannot be adapted
		return nil, s.refuse(ReasonEvent)
	}
	out, err := s.releaseBefore(piece)
	s.Skip()
	d := s.request.dialect
	if d == nil || d.blocks == nil || s.Probing() {
		return out, err
	}
	if first {
		t.begun, t.piece = true, sse.PeekType(piece)
		s.meter.Document(piece[max(0, bytes.IndexByte(piece, '{')):])
	} else {
		s.meter.Scan(piece)
	}
	if last {
		t.sequence++
		t.untyped = t.untyped || t.piece == ""
		s.done = s.done || d.blocks.read([]byte(t.piece), object{}).role == roleEnd
	}
	return out, err
}

// namedEvent returns an event whose name is the type in its data.
func namedEvent(data []byte) []byte {
	o, _ := parseObject(data)
	return sse.Append(slices.Concat([]byte("event: "), typeOf(o, nil), []byte("\n")), data)
}
