package resume

import (
	"bytes"
	"sync"
)

// decodedEvent is a decoded response event.
type decodedEvent struct {
	portion
	input  []byte // prompt token count, as raw JSON
	silent bool   // the event has no text
	// finishes means that the event has a finish reason field.
	finishes bool
	// choice is the only element of "choices", and brackets is the array text
	// around that element.
	choice   object
	brackets [2][]byte

	delta object // "delta" object of a chat chunk
	other Reason // set if the delta has output other than text and reasoning
}

// eventIndex is room for the indexes of an event, its choice and its delta.
type eventIndex struct {
	top    [usualMembers]member
	choice [6]member
	delta  [4]member
}

// eventIndexes saves an allocation for each event, and memory for each stream that is waiting.
var eventIndexes = sync.Pool{New: func() any { return new(eventIndex) }}

// read decodes an event. It returns false if the event is not fully understood.
func (d *dialect) read(o object) (decodedEvent, bool) { return d.readInto(o, new(eventIndex)) }

// readInto is like read, and returns an event that refers to index.
func (d *dialect) readInto(o object, index *eventIndex) (a decodedEvent, ok bool) {
	in := o
	if d.choices {
		raw := o.value("choices")
		inner := bytes.Trim(raw, "[] \t\r\n")
		switch {
		case len(raw) == 0 || raw[0] != '[':
			return a, false
		case len(inner) == 0:
			a.silent = true
			return a, true
		}
		at := bytes.Index(raw, inner)
		a.brackets = [2][]byte{raw[:at], raw[at+len(inner):]}
		if in, ok = indexObject(inner, index.choice[:]); !ok {
			return a, false
		}
		a.choice = in
	}
	a.tokens = -1
	if d.chat {
		ok = a.readDelta(in.value("delta"), index.delta[:])
	} else {
		a.text, ok = asString(in.value(d.text))
	}
	if !ok {
		return a, false
	}
	raw := in.value(d.finish)
	a.finishes = d.finish != "" && raw != nil
	if a.finishes && string(raw) != "null" {
		if a.finish, ok = asString(raw); !ok {
			return a, false
		}
		if a.finish == d.unfinished {
			a.finish = ""
		}
	}
	if raw := o.value(d.tokens); d.tokens != "" && raw != nil {
		if a.tokens, ok = asCount(raw); !ok {
			return a, false
		}
	}
	if d.input != "" {
		a.input = o.value(d.input)
	}
	return a, true
}

// join re-encodes an event. inner changes apply to the object that holds the text, and outer
// ones to the top level.
func (d *dialect) join(o object, a decodedEvent, inner, outer []change) []byte {
	if !d.choices {
		return o.with(append(inner, outer...)...)
	}
	if len(inner) > 0 {
		if d.chat {
			inner = a.intoDelta(inner)
		}
		choice := append(bytes.Clone(a.brackets[0]), a.choice.with(inner...)...)
		outer = append(outer, change{"choices", append(choice, a.brackets[1]...)})
	}
	return o.with(outer...)
}
