package dnsserver

import (
	"encoding/binary"
	"errors"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
)

// Header layout (RFC 1035 section 4.1.1).
const (
	headerSize = 12
	bitQR      = 1 << 15
	bitRD      = 1 << 8
	bitCD      = 1 << 4
)

const (
	// maxName is the longest name on the wire (RFC 1035 section 2.3.4).
	maxName = 255
	// maxPointers bounds the compression pointers in a name. A name has at most 127 labels, so
	// longer chains only waste CPU time.
	maxPointers = 127
)

// errFormat is returned for every malformed message. It has no detail because FORMERR carries none.
var errFormat = errors.New("malformed message")

// query is a parsed message with opcode QUERY. Its slices alias the input buffer.
type query struct {
	id          uint16
	bits        uint16 // header flags, opcode and rcode
	question    []byte // raw question section; nil if unreadable
	canonical   string // absolute lower-case query name; empty without a question
	name        string // query name in its original case; set by decodeName
	qtype       uint16
	qclass      uint16
	edns        edns
	hasTSIG     bool         // has a TSIG record, so the reply may need one
	worker      *workerState // state of the UDP worker, or nil
	cached      *cachedName  // the name's entry in the worker's cache
	found       lookupResult // memoized result of Answerer.Lookup
	cookieState cookie.State // result of the cookie check
}

// opcode extracts the opcode from the header flags.
func opcode(bits uint16) int { return int(bits>>11) & 0xF }

// parse decodes wire, which must have at least headerSize octets, into q. On error, q keeps the
// question and OPT record if they were readable, because the FORMERR reply needs them.
//
// It is stricter than the miekg/dns decoder, which accepts trailing octets, wrong section counts
// and compressed question names. Unknown types and options are not errors.
func (q *query) parse(wire []byte) error {
	q.id = binary.BigEndian.Uint16(wire)
	q.bits = binary.BigEndian.Uint16(wire[2:])
	qd := binary.BigEndian.Uint16(wire[4:])
	an := binary.BigEndian.Uint16(wire[6:])
	ns := binary.BigEndian.Uint16(wire[8:])
	ar := binary.BigEndian.Uint16(wire[10:])

	off := headerSize
	var err error
	for range qd {
		start := off
		if off, err = skipQuestion(wire, off); err != nil {
			return err
		}
		if qd == 1 {
			q.readQuestion(wire[start:off])
		}
	}
	// The answer and authority sections of a query must be empty, except for the SOA in an IXFR
	// query (RFC 1995 section 3).
	bad := qd > 1 || an != 0 || (ns != 0 && q.qtype != dns.TypeIXFR)
	for range uint32(an) + uint32(ns) {
		if off, err = q.parseRecord(wire, off, false); err != nil {
			return err
		}
	}
	for range ar {
		if off, err = q.parseRecord(wire, off, true); err != nil {
			return err
		}
	}
	// A query without a question is valid only as a cookie request (RFC 7873 section 5.4).
	if bad || off != len(wire) || (qd == 0 && q.edns.cookie == nil) {
		return errFormat
	}
	return nil
}

// skipQuestion returns the offset after the question at off. It rejects compression, because there
// is no earlier name to point to.
func skipQuestion(wire []byte, off int) (int, error) {
	end, err := skipName(wire, off, false)
	if err != nil || end+4 > len(wire) {
		return 0, errFormat
	}
	return end + 4, nil
}

// readQuestion parses a question that skipQuestion has validated.
func (q *query) readQuestion(question []byte) {
	end := len(question) - 4
	q.question = question
	if q.worker != nil {
		q.cached = q.worker.find(question[:end])
		q.canonical = q.cached.text
	} else {
		q.canonical = textOf(lower(make([]byte, maxName), question[:end]))
	}
	q.qtype = binary.BigEndian.Uint16(question[end:])
	q.qclass = binary.BigEndian.Uint16(question[end+2:])
}

// decodeName sets q.name, preserving the query's letter case. It allocates, so the fast path skips it.
func (q *query) decodeName() {
	if q.question != nil {
		q.name = textOf(q.question[:len(q.question)-4])
	}
}

// textOf converts a name from wire format to zone-file syntax.
func textOf(wire []byte) string {
	name, _, _ := dns.UnpackDomainName(wire, 0) // skipQuestion checked the name
	return name
}

// lower copies a wire-format name into buf in lower case. buf must be large enough.
func lower(buf, wire []byte) []byte {
	out := buf[:copy(buf, wire)]
	for i, c := range out { // length octets are at most 63, so they are never mistaken for letters
		if 'A' <= c && c <= 'Z' {
			out[i] = c + 'a' - 'A'
		}
	}
	return out
}

// parseRecord returns the offset after the resource record at off, parsing it if it is OPT. OPT may
// appear only once, in the additional section, with the root as owner (RFC 6891 section 6.1.1).
func (q *query) parseRecord(wire []byte, off int, additional bool) (int, error) {
	const fixed = 10 // TYPE, CLASS, TTL and RDLENGTH
	end, err := skipName(wire, off, true)
	if err != nil || end+fixed > len(wire) {
		return 0, errFormat
	}
	rtype, class := binary.BigEndian.Uint16(wire[end:]), binary.BigEndian.Uint16(wire[end+2:])
	ttl, size := binary.BigEndian.Uint32(wire[end+4:]), int(binary.BigEndian.Uint16(wire[end+8:]))
	data := end + fixed
	if data+size > len(wire) {
		return 0, errFormat
	}
	if rtype != dns.TypeOPT {
		q.hasTSIG = q.hasTSIG || additional && rtype == dns.TypeTSIG
		return data + size, nil
	}
	if !additional || q.edns.present {
		return 0, errFormat
	}
	if err := q.edns.parse(class, ttl, wire[data:data+size]); err != nil || wire[off] != 0 {
		return 0, errFormat
	}
	return data + size, nil
}

// skipName validates the name at off and returns the offset after it. Compression pointers must
// point before the labels that they terminate (RFC 1035 section 4.1.4), which rules out loops.
func skipName(wire []byte, off int, compressed bool) (int, error) {
	end, length, begin, pointers := 0, 0, off, 0
	for {
		if off >= len(wire) {
			return 0, errFormat
		}
		size := int(wire[off])
		switch {
		case size == 0:
			if end == 0 {
				end = off + 1
			}
			return end, nil
		case size < 1<<6:
			length += size + 1
			if length+1 > maxName {
				return 0, errFormat
			}
			off += size + 1
		case size >= 0b11<<6:
			if !compressed || off+1 >= len(wire) {
				return 0, errFormat
			}
			pointer := int(binary.BigEndian.Uint16(wire[off:]) & (1<<14 - 1))
			pointers++
			if pointer < headerSize || pointer >= begin || pointers > maxPointers {
				return 0, errFormat
			}
			if end == 0 {
				end = off + 2
			}
			off, begin = pointer, pointer
		default:
			return 0, errFormat // label types 01 and 10 are not in use
		}
	}
}
