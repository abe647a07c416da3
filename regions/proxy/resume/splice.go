package resume

import (
	"bytes"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

// A continuation's reasoning and text go into the blocks that the client already has. Engines differ in how they open
// and close a block whose beginning was in the prompt, so the session drops those events and closes such a block
// itself. Other blocks are the pod's own, and only their positions change.

// inherit prepares the client's blocks for a continuation. It reports false if they cannot be continued.
func (s *Session) inherit() bool {
	t := &s.blocks
	kept := 0
	for _, b := range t.list {
		text := s.delivered[s.thought:]
		if b.kind == kindThought {
			text = s.delivered[:s.thought]
		}
		b.inherited, b.key, b.text = true, nil, bytes.Clone(text)
		kept += len(text)
	}
	t.spliced = t.begun
	return kept == len(s.delivered) && (len(t.list) == 0 || !t.list[len(t.list)-1].closed)
}

// splice returns the client's output for an event of a continuation.
func (s *Session) splice(event []byte, e sse.Event, o object, st step) (out []byte, err error) {
	if o.text == nil {
		return nil, s.refuse(ReasonEvent)
	}
	t, api := &s.blocks, s.request.dialect.blocks
	b := t.find(st)
	if st.role == roleOpen || st.role == roleDelta && b == nil {
		b = t.adopt(st)
	}
	var changes []change
	switch st.role {
	case roleBegin:
		return nil, nil
	case roleOpen:
		if b != nil {
			return nil, nil
		}
		if st.kind != kindText && !s.overlap.allowsCall() || st.kind == kindThought && !s.overlap.mayThink {
			return nil, s.refuse(ReasonSeam)
		}
		out = s.closeInherited(false)
		s.openBlock(st)
		b = t.list[len(t.list)-1]
	case roleDelta:
		whole := st.text
		if b == nil || !s.skipRepeated(&st) {
			return nil, s.refuse(ReasonSeam)
		}
		if s.noteOutput(st); st.text == "" && whole != "" {
			return nil, nil
		}
		if b.closed {
			return nil, s.refuse(ReasonSeam)
		}
		if b.inherited {
			b.text, t.size = append(b.text, st.text...), t.size+len(st.text)
		}
		if st.text != whole {
			changes = append(changes, api.extend(o, b, st.text))
		}
	case roleDetail:
		if b == nil || b.inherited {
			return nil, nil
		}
	case roleClose:
		if b == nil || b.closed {
			return nil, nil
		}
		if out = s.closeInherited(false); b.inherited {
			item, _ := parseObject(st.item)
			status, _ := asString(item.value("status"))
			return append(out, s.closeOwn(b, status)...), nil
		}
		s.closeBlock(b, st.item)
	case roleSummary, roleEnd:
		if !s.overlap.settled() {
			return nil, s.refuse(ReasonSeam)
		}
		out, b = s.closeInherited(true), nil
		var ok bool
		if changes, ok = api.ending(s, o); !ok || slices.ContainsFunc(t.list, func(b *block) bool { return !b.closed }) {
			return nil, s.refuse(ReasonEvent)
		}
		s.noteOutput(st)
	case rolePing, roleOther:
		s.noteOutput(st)
	}
	if t.size > s.limits.Answer {
		return nil, s.refuse(ReasonText)
	}
	return append(out, withData(event, e, o.with(t.address(o, b, changes)...))...), nil
}

// adopt returns the inherited block that a block of the current pod continues, or nil.
func (t *blocks) adopt(st step) *block {
	at := slices.IndexFunc(t.list, func(b *block) bool { return b.inherited && b.kind == st.kind && b.key == nil })
	if at < 0 || t.pod.opened {
		return nil
	}
	t.list[at].key = append([]byte{}, st.key...)
	return t.list[at]
}

// skipRepeated removes from a delta what the client already has. It reports false if the delta does not fit.
func (s *Session) skipRepeated(st *step) (ok bool) {
	switch st.kind {
	case kindThought:
		st.text, ok = s.overlap.skipThought(st.text)
	case kindText:
		st.text, ok = s.overlap.skipText(st.text)
	case kindCall, kindOther:
		ok = true
	}
	return ok
}

// closeInherited closes the inherited blocks that the current pod does not continue, or all of them.
func (s *Session) closeInherited(all bool) (out []byte) {
	for _, b := range s.blocks.list {
		if b.inherited && !b.closed && (all || b.key == nil) {
			out = append(out, s.closeOwn(b, "")...)
		}
	}
	return out
}

// closeOwn returns the events that close an inherited block.
func (s *Session) closeOwn(b *block, status string) (out []byte) {
	b.closed = true
	for _, data := range s.request.dialect.blocks.closing(b, status) {
		o, _ := parseObject(data)
		var changes []change
		if !s.blocks.numbered {
			changes = []change{{sequenceNumber, nil}, {"output_index", nil}, {"content_index", nil}}
		}
		out = append(out, namedEvent(o.with(append(s.blocks.address(o, b, nil), changes...)...))...)
	}
	return out
}

// address appends the changes that make an event the client's next, and part of b unless that is nil.
func (t *blocks) address(o object, b *block, changes []change) []change {
	set := func(name string, value []byte) {
		if o.value(name) != nil && value != nil {
			changes = append(changes, change{name, value})
		}
	}
	set(sequenceNumber, count(t.sequence))
	t.sequence++
	if b == nil {
		return changes
	}
	set("index", count(b.index))
	set("output_index", count(b.index))
	if b.inherited && b.item != nil {
		item, _ := parseObject(b.item)
		set("item_id", item.value("id"))
	}
	return changes
}
