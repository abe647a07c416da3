package dnsserver

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
)

// Header flags.
const (
	qr = 1 << 15
	aa = 1 << 10
	tc = 1 << 9
	rd = 1 << 8
	ra = 1 << 7
	z  = 1 << 6
	ad = 1 << 5
	cd = 1 << 4
)

// exchange sends raw octets and returns the reply, over one transport.
func exchange(t testing.TB, s *Server, tcp bool, wire []byte) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	reply, err := dnstest.Exchange(ctx, s.Addrs()[0], tcp, wire)
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

func unpack(t testing.TB, wire []byte) *dns.Msg {
	t.Helper()
	msg := new(dns.Msg)
	if err := msg.Unpack(wire); err != nil {
		t.Fatalf("malformed reply %x: %v", wire, err)
	}
	return msg
}

// optOptions returns the codes of the options in a reply's OPT record.
func optOptions(opt *dns.OPT) []uint16 {
	var codes []uint16
	for _, option := range opt.Option {
		codes = append(codes, option.Option())
	}
	return codes
}

// compliance is an RFC 8906 test query with its expected reply and section number.
type compliance struct {
	name, section, what string
	query               raw
	want                compliant
}

type compliant struct {
	bits    uint16 // expected header flags and rcode
	answers int
	opt     int // TTL field of the OPT record, noOpt for none
	options []uint16
}

const noOpt = -1

func compliances() []compliance {
	unknown := option(100)
	nsid, cookie := option(3), option(10, 1, 2, 3, 4, 5, 6, 7, 8)
	expire, subnet := option(9), option(8, 0, 1, 0, 0)
	opt := func(version byte, flags uint16, options ...[]byte) []byte {
		return optRecord(4096, version, flags, options...)
	}
	const (
		soa     = dns.TypeSOA
		do      = 1 << 15
		zflag   = 1 << 6
		plain   = 0
		badVers = 1 << 24 // marks an extended rcode in want.opt
	)
	type want = compliant
	ok := want{bits: qr | aa, answers: 1, opt: noOpt}
	edns := want{bits: qr | aa, answers: 1, opt: plain}
	version := want{bits: qr, opt: badVers}
	return []compliance{
		{"dns", "8.1.1", "a plain query is answered, AA set", raw{qtype: soa}, ok},
		{"aa", "3.1.3", "AA in a query is ignored", raw{qtype: soa, bits: aa}, ok},
		{"ad", "8.1.3.2", "AD in a query is ignored, as nothing is validated", raw{qtype: soa, bits: ad}, ok},
		{"cd", "8.1.3.1", "CD is copied", raw{qtype: soa, bits: cd}, want{bits: qr | aa | cd, answers: 1, opt: noOpt}},
		{"ra", "3.1.3", "RA in a query is ignored, none is offered", raw{qtype: soa, bits: ra}, ok},
		{"rd", "8.1.3.4", "RD is copied", raw{qtype: soa, bits: rd}, want{bits: qr | aa | rd, answers: 1, opt: noOpt}},
		{"tc", "3.1.3", "TC in a query is ignored", raw{qtype: soa, bits: tc}, ok},
		{"zflag", "8.1.3.3", "the reserved flag is ignored and cleared", raw{qtype: soa, bits: z}, ok},
		{"opcode", "8.1.4", "an unknown opcode is NOTIMP", raw{bare: true, bits: 15 << 11}, want{bits: qr | 15<<11 | dns.RcodeNotImplemented, opt: noOpt}},
		{"opcodeflg", "3.1.4", "NOTIMP copies no flag", raw{bare: true, bits: 15<<11 | aa | tc | rd | ra | z | ad | cd}, want{bits: qr | 15<<11 | dns.RcodeNotImplemented, opt: noOpt}},
		{"type666", "8.1.2", "an unknown type gets NODATA", raw{qtype: 666}, want{bits: qr | aa, opt: noOpt}},
		{"type1000", "8.1.2", "an unknown type gets NODATA", raw{qtype: 1000}, want{bits: qr | aa, opt: noOpt}},
		{"edns", "8.2.1", "an EDNS query gets an EDNS reply", raw{qtype: soa, opt: opt(0, 0)}, edns},
		{"edns1", "8.2.2", "an unknown EDNS version is BADVERS, with version 0", raw{qtype: soa, opt: opt(1, 0)}, version},
		{"edns@512", "3.2.1", "a small payload size is accepted", raw{qtype: soa, opt: optRecord(512, 0, 0)}, edns},
		{"ednsopt", "8.2.3", "an unknown option is ignored and not echoed", raw{qtype: soa, opt: opt(0, 0, unknown)}, edns},
		{"edns1opt", "8.2.6", "BADVERS takes precedence over options", raw{qtype: soa, opt: opt(1, 0, unknown)}, version},
		{"do", "8.2.8", "DO is copied", raw{qtype: soa, opt: opt(0, do)}, want{bits: qr | aa, answers: 1, opt: do}},
		{"docd", "8.2.8", "DO and CD are copied together", raw{qtype: soa, bits: cd, opt: opt(0, do)}, want{bits: qr | aa | cd, answers: 1, opt: do}},
		{"edns1do", "8.2.9", "BADVERS copies DO", raw{qtype: soa, opt: opt(1, do)}, want{bits: qr, opt: badVers | do}},
		{"ednsflags", "8.2.4", "unknown EDNS flags are ignored and cleared", raw{qtype: soa, opt: opt(0, zflag)}, edns},
		{"edns1flags", "8.2.5", "BADVERS takes precedence over flags", raw{qtype: soa, opt: opt(1, zflag)}, version},
		{"optlist", "8.2.10", "multiple options are handled together", raw{qtype: soa, opt: opt(0, 0, nsid, cookie, expire, subnet)}, want{bits: qr | aa, answers: 1, opt: plain, options: []uint16{3, 10, 8}}},
		{"ednsnsid", "3.2.3", "NSID is returned on request", raw{qtype: soa, opt: opt(0, 0, nsid)}, want{bits: qr | aa, answers: 1, opt: plain, options: []uint16{3}}},
		{"ednscookie", "3.2.3", "a client cookie gets a server cookie", raw{qtype: soa, opt: opt(0, 0, cookie)}, want{bits: qr | aa, answers: 1, opt: plain, options: []uint16{10}}},
		{"ednsexpire", "3.2.3", "EXPIRE is ignored", raw{qtype: soa, opt: opt(0, 0, expire)}, edns},
		{"ednssubnet", "3.2.3", "a client subnet is echoed", raw{qtype: soa, opt: opt(0, 0, subnet)}, want{bits: qr | aa, answers: 1, opt: plain, options: []uint16{8}}},
		// Options of unknown EDNS versions are ignored, including NSID.
		{"edns1nsid", "8.2.6", "BADVERS gives no NSID", raw{qtype: soa, opt: opt(1, 0, nsid)}, version},
		{"edns1cookie", "8.2.6", "BADVERS gives no cookie", raw{qtype: soa, opt: opt(1, 0, cookie)}, version},
		{"edns1expire", "8.2.6", "BADVERS ignores EXPIRE", raw{qtype: soa, opt: opt(1, 0, expire)}, version},
		{"edns1subnet", "8.2.6", "BADVERS gives no client subnet", raw{qtype: soa, opt: opt(1, 0, subnet)}, version},
		{"edns255malformed", "3.2.2", "options of an unknown version are not read", raw{qtype: soa, opt: opt(255, 0, []byte{0, 3, 0, 99})}, version},
		{"dnskey", "8.2.7", "DNSKEY of an unsigned zone has no data", raw{qtype: dns.TypeDNSKEY, opt: optRecord(512, 0, do)}, want{bits: qr | aa, opt: do}},
		{"bind11", "3.2.3", "the query that BIND sends", raw{qtype: soa, bits: rd | ad, opt: opt(0, do, cookie)}, want{bits: qr | aa | rd, answers: 1, opt: do, options: []uint16{10}}},
		{"dig11", "3.2.3", "the query that dig sends", raw{qtype: soa, bits: rd | ad, opt: opt(0, 0, cookie)}, want{bits: qr | aa | rd, answers: 1, opt: plain, options: []uint16{10}}},
	}
}

// TestRFC8906 sends the queries of RFC 8906 section 8 and of the compliance
// checks it comes from, octet by octet, and checks every bit of the replies'
// headers and OPT records.
func TestRFC8906(t *testing.T) {
	s, _ := serve(t, nil)
	for i, test := range compliances() {
		for _, tcp := range []bool{false, true} {
			name := test.name + "/udp"
			if tcp {
				name = test.name + "/tcp"
			}
			t.Run(name, func(t *testing.T) {
				test.query.id = uint16(0xA500 + i)
				sent := test.query.wire()
				got := exchange(t, s, tcp, sent)
				if id := binary.BigEndian.Uint16(got); id != test.query.id {
					t.Errorf("id %#x, want %#x", id, test.query.id)
				}
				if bits := binary.BigEndian.Uint16(got[2:]); bits != test.want.bits {
					t.Errorf("flags %#04x, want %#04x", bits, test.want.bits)
				}
				if test.query.bare {
					if len(got) != headerSize || binary.BigEndian.Uint64(got[4:]) != 0 {
						t.Errorf("reply %x, want a header only", got)
					}
					return
				}
				end := headerSize + len(raw{qtype: test.query.qtype}.wire()) - headerSize
				if !slices.Equal(got[headerSize:end], sent[headerSize:end]) {
					t.Errorf("question %x, want %x", got[headerSize:end], sent[headerSize:end])
				}
				msg := unpack(t, got)
				if len(msg.Answer) != test.want.answers {
					t.Errorf("answer %v, want %d records", msg.Answer, test.want.answers)
				}
				denied := test.want.answers == 0 && test.want.bits&aa != 0
				if denied != (len(msg.Ns) == 1 && msg.Ns[0].Header().Rrtype == dns.TypeSOA) {
					t.Errorf("authority %v", msg.Ns)
				}
				opt := msg.IsEdns0()
				switch {
				case opt == nil && test.want.opt == noOpt:
				case opt == nil || test.want.opt == noOpt:
					t.Errorf("OPT %v, want %#x", opt, test.want.opt)
				default:
					if int(opt.Hdr.Ttl) != test.want.opt || opt.UDPSize() != 1232 {
						t.Errorf("OPT ttl %#x payload %d, want %#x and 1232", opt.Hdr.Ttl, opt.UDPSize(), test.want.opt)
					}
					if codes := optOptions(opt); !slices.Equal(codes, test.want.options) {
						t.Errorf("options %v, want %v", codes, test.want.options)
					}
				}
			})
		}
	}
}
