package dnsserver

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/miekg/dns"
)

// maxFileRecords is the maximum number of records in a zone file. A limit is needed even for small
// files, because each $GENERATE line can add 65,536 records.
const maxFileRecords = 100_000

// Record is a parsed static record, for callers that check records without a DNS library.
type Record struct {
	// Name is the owner in lower case. It is relative to the zone, "@" for the apex, or absolute if
	// it is outside the zone.
	Name string
	TTL  uint32 // in seconds
	Type string // such as "MX" or "TYPE65280"
	Data string // in zone-file syntax, with absolute names
	// Target is the name that a CNAME, DNAME, HTTPS, MX, NS, PTR, SRV or SVCB record points to, in
	// the same form as Name. It is empty for other types.
	Target string
	// Line is the line of the zone file on which the record ends, or 0.
	Line int
}

// String returns the record as an entry for [Zone.Static].
func (r Record) String() string { return fmt.Sprintf("%s %d IN %s %s", r.Name, r.TTL, r.Type, r.Data) }

// IsType reports whether name is the upper-case name of a record type, or has the form TYPE123 (RFC
// 3597).
func IsType(name string) bool {
	_, known := dns.StringToType[name]
	number, generic := strings.CutPrefix(name, "TYPE")
	return known || generic && number != "" && strings.Trim(number, "0123456789") == ""
}

// ParseStatic parses one entry of [Zone.Static] and checks its syntax. [Zone.Check] finds conflicts
// between entries.
func (z *Zone) ParseStatic(line string) (Record, error) {
	origin := dns.CanonicalName(z.Name)
	rr, err := parseStatic(origin, line, seconds(z.TTL))
	if err != nil {
		return Record{}, err
	}
	return newRecord(origin, rr)
}

// ParseFile parses a zone file in BIND format (RFC 1035 section 5) whose origin is the zone.
// $ORIGIN, $TTL and $GENERATE are supported, but $INCLUDE is not. On error it also returns the
// number of the line that it stopped at.
func (z *Zone) ParseFile(text []byte) (records []Record, line int, err error) {
	origin := dns.CanonicalName(z.Name)
	input := &lineCounter{Reader: bytes.NewReader(append(bytes.Clone(text), endOfInput...))}
	parser := dns.NewZoneParser(input, origin, "")
	parser.SetDefaultTTL(seconds(z.TTL))
	for rr, ok := parser.Next(); ok; rr, ok = parser.Next() {
		if len(records) == maxFileRecords {
			return nil, input.line, fmt.Errorf("more than %d records; move some of them to a zone of their own", maxFileRecords)
		}
		if err := checkFileNames(rr); err != nil {
			return nil, input.line, err
		}
		r, err := newRecord(origin, rr)
		if err != nil {
			return nil, input.line, err
		}
		r.Line = input.line
		records = append(records, r)
	}
	switch err := parser.Err(); {
	case err == nil:
		return records, 0, nil
	case strings.Contains(err.Error(), "$INCLUDE"):
		return nil, input.line, errors.New("$INCLUDE is not supported; copy the included records into this file")
	default:
		return nil, input.line, fmt.Errorf("not a record in zone-file form: %w", err)
	}
}

// checkFileNames rejects names that are legal but almost certainly not what the file's author meant.
func checkFileNames(rr dns.RR) error {
	switch owner := rr.Header().Name; {
	case owner == "":
		return errors.New("the first record is indented, so it has no name; remove the indentation, or write @ for the zone apex")
	case strings.ContainsFunc(owner+target(rr), func(c rune) bool { return c < ' ' || c > '~' }):
		return errors.New("a name contains a control or non-ASCII character; remove it, or write an international name in its xn-- form")
	case strings.HasPrefix(owner, `\052.`):
		return errors.New(`\052 is Route 53's escape for a wildcard, but a zone file reads it as "4"; write *`)
	}
	return nil
}

// endOfInput is appended to all text that is passed to the zone parser. Unless the text ends in two
// newlines, the parser accepts a last record that has no data.
const endOfInput = "\n\n"

// lineCounter tracks the zone parser's position, which the parser reports only in errors. The parser
// does not read ahead from an io.ByteReader.
type lineCounter struct {
	*bytes.Reader
	newlines int
	line     int // line of the last byte read, other than a line end
}

// ReadByte implements io.ByteReader.
func (c *lineCounter) ReadByte() (byte, error) {
	b, err := c.Reader.ReadByte()
	if b == '\n' {
		c.newlines++
	} else if err == nil {
		c.line = c.newlines + 1
	}
	return b, err
}

func newRecord(origin string, rr dns.RR) (Record, error) {
	header := rr.Header()
	if header.Class != dns.ClassINET {
		return Record{}, errors.New("class must be IN")
	}
	r := Record{Name: relative(origin, header.Name), TTL: header.Ttl, Type: dns.Type(header.Rrtype).String(), Data: recordData(rr)}
	to := target(rr)
	switch rr := rr.(type) {
	case *dns.HTTPS:
		to = rr.Target
	case *dns.SVCB:
		to = rr.Target
	}
	if to != "" {
		r.Target = relative(origin, to)
	}
	// A few types, such as NULL, have no text form that can be parsed again. Use the generic form of
	// RFC 3597 for them.
	if again, ok := dns.NewZoneParser(strings.NewReader(r.String()+endOfInput), origin, "").Next(); !ok || !dns.IsDuplicate(rr, again) {
		var generic dns.RFC3597
		if err := generic.ToRFC3597(rr); err != nil {
			return Record{}, fmt.Errorf("cannot encode record: %w", err)
		}
		r.Data = recordData(&generic)
	}
	return r, nil
}

// recordData returns the text of a record after its owner, TTL, class and type.
func recordData(rr dns.RR) string {
	fields := strings.SplitN(rr.String(), "\t", 5)
	return fields[len(fields)-1]
}

// relative converts an absolute name to the form of [Record.Name].
func relative(origin, name string) string {
	switch name = canonicalName(name); {
	case name == origin:
		return "@"
	case within(origin, name):
		return strings.TrimSuffix(name, "."+origin)
	default:
		return name
	}
}
