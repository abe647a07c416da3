package template

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// The question of a query for the address of llama.test, and the record that answers it.
var (
	question = []byte("\x05llama\x04test\x00\x00\x01\x00\x01")
	record   = []byte{0xC0, headerSize, 0, 1, 0, 1, 0, 0, 0, 20, 0, 4, 192, 0, 2, 1}
)

// replier packs replies like a name server, with an optional injected fault.
func replier(fault string) func([]byte, uint8) []byte {
	return func(wire []byte, scope uint8) []byte {
		reply := append([]byte(nil), wire[:headerSize+len(question)]...)
		bits := binary.BigEndian.Uint16(wire[2:])
		if fault != "flags" {
			bits &= echoedFlags
		}
		binary.BigEndian.PutUint16(reply[2:], bits|1<<15|1<<10)
		reply[7] = 1
		reply = append(reply, record...)
		if fault == "case" && bytes.Contains(wire, []byte("LLAMA")) {
			reply[len(reply)-1]++
		}
		opt := wire[headerSize+len(question):]
		if len(opt) == 0 {
			return reply
		}
		reply = append(reply, opt...)
		reply[len(reply)-len(opt)+3], reply[len(reply)-len(opt)+4] = 4, 0xd0
		records := reply[headerSize+len(question):]
		if _, subnet, _, _ := findOptions(records); subnet > 0 {
			if fault == "scope" {
				scope = wire[1]
			}
			records[subnet+subnetHead-1] = scope
		}
		if _, _, cookie, _ := findOptions(records); cookie > 0 { // client and server cookie
			at := len(reply) - 8
			reply[at-1] = 24
			size := reply[len(reply)-len(opt)+9:]
			binary.BigEndian.PutUint16(size, binary.BigEndian.Uint16(size)+16)
			reply = append(reply, bytes.Repeat(reply[at:at+8], 2)...)
			opt = append(opt[:len(opt):len(opt)], make([]byte, 16)...)
		}
		if fault != "no error" { // append a server option after the client's
			size := reply[len(reply)-len(opt)+9:]
			binary.BigEndian.PutUint16(size, binary.BigEndian.Uint16(size)+6)
			reply = append(reply, 0, 15, 0, 2, 0, 3)
		}
		return reply
	}
}

// TestTemplateMatchesPackedReply compares template output with packed replies for every kind of query.
func TestTemplateMatchesPackedReply(t *testing.T) {
	for _, kind := range []Kind{
		KindOf(1, false, false, false, false), KindOf(1, true, false, false, false), KindOf(1, true, true, false, false),
		KindOf(1, true, false, true, false), KindOf(1, true, true, true, false),
		KindOf(1, true, true, false, true), KindOf(1, true, false, true, true),
	} {
		var set Set
		pack := replier("")
		if set.Make(1, "llama.test.", kind, question, pack) != nil {
			t.Fatalf("kind %x: template built on first use", kind)
		}
		made := set.Make(1, "llama.test.", kind, question, pack)
		if made == nil {
			t.Fatalf("kind %x: no template", kind)
		}
		if found, known := set.Find(1, "llama.test.", kind); found != made || !known {
			t.Errorf("kind %x: not found again", kind)
		}
		for _, other := range []bool{false, true} {
			q := sample(kind, question, other)
			if kind.cookie() {
				q.Cookie = bytes.Repeat(q.Cookie, 3)
			} else if other && q.Subnet != nil { // of a length that no sample has
				q.Wire = append(q.Wire[:len(q.Wire)-len(q.Subnet)], 0, 1, 25, 0, 192, 0, 2, 128)
				q.Wire[len(q.Wire)-9], q.Wire[len(q.Wire)-13] = 8, 12
				q.Subnet = q.Wire[len(q.Wire)-8:]
			}
			got, want := made.Append([]byte("before"), &q), pack(q.Wire, q.Scope)
			if !bytes.Equal(got[len("before"):], want) || made.Size(&q) != len(want) {
				t.Errorf("kind %x, other %t: got %x (%d octets), want\n%x", kind, other, got, made.Size(&q), want)
			}
		}
	}
}

// TestVaryingRepliesGetNoTemplate checks that replies which vary in unpatched fields get no template.
func TestVaryingRepliesGetNoTemplate(t *testing.T) {
	kind := KindOf(1, true, false, true, false)
	for _, fault := range []string{"flags", "case", "scope"} {
		var set Set
		set.Make(1, "llama.test.", kind, question, replier(fault))
		if set.Make(1, "llama.test.", kind, question, replier(fault)) != nil {
			t.Errorf("%s: unexpected template", fault)
		}
		if made, known := set.Find(1, "llama.test.", kind); made != nil || !known {
			t.Errorf("%s: the failure was not cached", fault)
		}
	}
	var set Set
	set.used.Store(true)
	for _, reply := range [][]byte{nil, make([]byte, headerSize), append(make([]byte, headerSize), question...), sample(kind, question, false).Wire[:50]} {
		if set.Make(1, "llama.test.", kind, question, func([]byte, uint8) []byte { return reply }) != nil {
			t.Errorf("%x became a template", reply)
		}
	}
}

// TestSet checks lookup by name, kind and epoch, and the size limit.
func TestSet(t *testing.T) {
	var set Set
	pack := replier("")
	set.Make(1, "a.", 1, question, pack)
	for i := range 3 * maxTemplates {
		set.Make(1, "a.", KindOf(uint16(i), false, false, false, false), question, pack)
	}
	if n := set.first.Load().count; n != maxTemplates {
		t.Errorf("%d templates, at most %d are kept", n, maxTemplates)
	}
	late, admitted := KindOf(1, true, false, false, false), false
	for i := 0; i < 100*missesPerEviction && !admitted; i++ {
		admitted = set.Make(1, "a.", late, question, pack) != nil
	}
	if _, known := set.Find(1, "a.", late); !known || set.first.Load().count != maxTemplates {
		t.Errorf("eviction failed: template check %t, %d entries", known, set.first.Load().count)
	}
	if made, known := set.Find(1, "b.", 1); known || made != nil {
		t.Error("template matched another name")
	}
	if _, known := set.Find(2, "a.", 1); known {
		t.Error("a template outlives its epoch")
	}
	if set.Make(2, "a.", 1, question, pack) == nil || set.first.Load().count != 1 {
		t.Error("templates of an old epoch stay")
	}
}
