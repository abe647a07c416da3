package dnsserver

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

const testZoneFile = `$TTL 5m
@ MX 10 Mail ; a comment
  TXT ( "a;b"
        c )
mail 1h IN A 192.0.2.25
$GENERATE 1-2 h$ PTR host$.other.test.
$ORIGIN svc
api HTTPS 1 . alpn=h2 port=8443
key SSHFP 4 2 ABCD
sip NAPTR 100 10 "S" "SIP+D2U" "" _sip._udp
loc LOC 52 22 23.000 N 4 53 32.000 E -2.00m
own TYPE65280 \# 2 abcd
null NULL \# 2 0a3b
$ORIGIN example.test.
sub NS NS.sub
    NS ns.other.test.
ns.sub A 192.0.2.53
safe NS ns.other.test.
     DS 1 13 2 00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff
llama NS ns.other.test.
old DNAME new.example.org.
`

// zoneFileHandler returns a handler for testZoneFile in a signed zone, and the zone's key.
func zoneFileHandler(t *testing.T) (*handler, *dns.DNSKEY) {
	t.Helper()
	opts := testOptions()
	keys, key := newSigningKey(t, dns.ECDSAP256SHA256)
	records, _, err := opts.Zone.ParseFile([]byte(testZoneFile))
	if err != nil {
		t.Fatal(err)
	}
	opts.Zone.Keys, opts.Zone.Static = keys, nil
	for _, r := range records {
		opts.Zone.Static = append(opts.Zone.Static, r.String())
	}
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	return s.handler, key.DNSKEY
}

func querySigned(t *testing.T, h *handler, name string, qtype uint16) *dns.Msg {
	t.Helper()
	query := raw{name: name, qtype: qtype, opt: optRecord(1232, 0, doBit)}
	return unpack(t, h.handleWith(newWorkerState(0), scratch(), query.wire(), testSource, overUDP))
}

func TestZoneFileRecordsAreServedAndSigned(t *testing.T) {
	h, key := zoneFileHandler(t)
	parser := dns.NewZoneParser(strings.NewReader(testZoneFile), "example.test.", "")
	for want, ok := parser.Next(); ok; want, ok = parser.Next() {
		header := want.Header()
		if header.Rrtype == dns.TypeNS || header.Name == "ns.sub.example.test." {
			continue // see TestDelegations
		}
		reply := querySigned(t, h, header.Name, header.Rrtype)
		if got := withoutSignatures(reply.Answer); len(got) != 1 || !strings.EqualFold(got[0].String(), want.String()) || !reply.Authoritative {
			t.Errorf("got %v, want %v", reply, want)
		}
		verify(t, want.String(), reply, key)
	}
}

func TestEscapedOwnerNames(t *testing.T) {
	opts := testOptions()
	opts.Zone.Static = []string{`\042.apps TXT wildcard`, `My\032Printer._ipp._tcp TXT printer`}
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"x.apps.example.test.", `my\ printer._ipp._tcp.example.test.`} {
		if reply := querySigned(t, s.handler, name, dns.TypeTXT); len(reply.Answer) != 1 {
			t.Errorf("%s: got %v", name, reply)
		}
	}
}

func TestDelegations(t *testing.T) {
	h, key := zoneFileHandler(t)
	subNS := []string{"sub.example.test. 300 NS NS.sub.example.test.", "sub.example.test. 300 NS ns.other.test."}
	subNSEC := `sub.example.test. 20 NSEC sub\000.example.test. NS RRSIG NSEC`
	for _, c := range []struct {
		name            string
		qtype           uint16
		authority, glue []string
	}{
		{"sub", dns.TypeNS, append(subNS, subNSEC), []string{"ns.sub.example.test. 300 A 192.0.2.53"}},
		{"ns.sub", dns.TypeA, append(subNS, subNSEC), []string{"ns.sub.example.test. 300 A 192.0.2.53"}},
		{"x.safe", dns.TypeDS, []string{
			"safe.example.test. 300 NS ns.other.test.",
			"safe.example.test. 300 DS 1 13 2 00112233445566778899AABBCCDDEEFF00112233445566778899AABBCCDDEEFF",
		}, nil},
		// The Answerer also knows this name.
		{"llama", dns.TypeA, []string{"llama.example.test. 300 NS ns.other.test.", `llama.example.test. 20 NSEC llama\000.example.test. NS RRSIG NSEC`}, nil},
	} {
		reply := querySigned(t, h, c.name+".example.test.", c.qtype)
		if reply.Authoritative || reply.Rcode != dns.RcodeSuccess || len(reply.Answer) > 0 ||
			!slices.Equal(names(withoutSignatures(reply.Ns)), c.authority) || !slices.Equal(names(reply.Extra), c.glue) {
			t.Errorf("%s: got %v, want a referral with %q", c.name, reply, c.authority)
			continue
		}
		reply.Ns, reply.Extra = reply.Ns[len(c.authority)-1:], nil // only the DS or NSEC record is signed
		verify(t, c.name, reply, key)
	}
	reply := querySigned(t, h, "sub.example.test.", dns.TypeDS)
	if !reply.Authoritative || len(reply.Answer) > 0 || !slices.Contains(names(reply.Ns), subNSEC) {
		t.Errorf("DS of an unsigned subzone: got %v", reply)
	}
	verify(t, "DS", reply, key)
}

func TestDNAME(t *testing.T) {
	h, key := zoneFileHandler(t)
	reply := querySigned(t, h, "a.b.old.example.test.", dns.TypeA)
	want := []string{"old.example.test. 300 DNAME new.example.org.", "a.b.old.example.test. 300 CNAME a.b.new.example.org."}
	if !slices.Equal(names(withoutSignatures(reply.Answer)), want) {
		t.Fatalf("got %v, want %q", reply, want)
	}
	reply.Answer = reply.Answer[:2] // the CNAME is not signed
	verify(t, "DNAME", reply, key)

	opts := testOptions()
	opts.Zone.Static = []string{"old DNAME " + strings.Repeat(strings.Repeat("x", 60)+".", 4)}
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	if reply := querySigned(t, s.handler, "longer-than-ten.old.example.test.", dns.TypeA); reply.Rcode != dns.RcodeYXDomain {
		t.Errorf("a name that becomes too long: got %v", reply)
	}
	counted := 0.0
	for via := range transports {
		counted += testutil.ToFloat64(s.metrics.queries.WithLabelValues(via.String(), "A", "YXDOMAIN"))
	}
	if counted != 1 {
		t.Errorf("counted %v replies as YXDOMAIN, want 1", counted)
	}
}

func TestZoneFileErrorsHaveALine(t *testing.T) {
	z := testOptions().Zone
	for _, c := range []struct {
		text string
		line int
		want string
	}{
		{"a A 192.0.2.1\n\nb A 192.0.2\nc A 192.0.2.1\n", 3, "bad A"},
		{"a A 192.0.2.1\nb A\n", 2, "zone-file form"},
		{"; comment\na CH TXT x\n", 2, "class must be IN"},
		{"b\u00fccher A 192.0.2.1\n", 1, "xn--"},
		{`\052 A 192.0.2.1`, 1, "write *"},
		{"$INCLUDE other.zone\n", 1, "$INCLUDE is not supported"},
	} {
		if _, line, err := z.ParseFile([]byte(c.text)); err == nil || line != c.line || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got line %d, %v, want line %d and %q", c.text, line, err, c.line, c.want)
		}
	}
}

func TestCheckReportsEveryInvalidRecord(t *testing.T) {
	z := testOptions().Zone
	z.Static = []string{"a A 192.0.2.1", "a CNAME b", "b TXT x", "@ A 192.0.2.1"}
	if errs, _ := errors.AsType[StaticErrors](z.Check()); len(errs) != 2 || errs[0].Index != 1 || errs[1].Index != 3 {
		t.Errorf("got %v, want errors for the entries 1 and 3", errs)
	}
}

func FuzzZoneFile(f *testing.F) {
	f.Add([]byte(testZoneFile))
	f.Fuzz(func(t *testing.T, text []byte) {
		z := testOptions().Zone
		records, line, err := z.ParseFile(text)
		if err != nil && line < 1 {
			t.Errorf("%v has no line", err)
		}
		for _, r := range records {
			z.Static = append(z.Static, r.String())
		}
		_ = z.Check() // must not panic
	})
}
