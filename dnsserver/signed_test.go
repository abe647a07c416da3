package dnsserver

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/template"
)

// newSigningKey generates a key for the test zone.
func newSigningKey(t testing.TB, algorithm uint8) (*dnssec.Keys, *dnssec.Key) {
	t.Helper()
	began := time.Now().Add(-24 * time.Hour) // long enough for the parent to be asked for a DS record
	keys, all := generateKeys(t, algorithm, 1, dnssec.Times{Created: began, Publish: began, Activate: began})
	return keys, all[0]
}

// generateKeys generates keys with the given schedules. The first ones are key-signing keys.
func generateKeys(t testing.TB, algorithm uint8, ksks int, times ...dnssec.Times) (*dnssec.Keys, []*dnssec.Key) {
	t.Helper()
	var all []*dnssec.Key
	for i := range times {
		key, err := dnssec.Generate("example.test", algorithm, i < ksks, times[i])
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, key)
	}
	keys, err := dnssec.NewKeys(all, time.Hour, false)
	if err != nil {
		t.Fatal(err)
	}
	return keys, all
}

// newSignedHandler returns a handler for the signed test zone.
func newSignedHandler(t testing.TB) (*handler, *dnssec.Key) {
	t.Helper()
	keys, key := newSigningKey(t, dns.ECDSAP256SHA256)
	opts := testOptions()
	opts.Zone.Keys = keys
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	return s.handler, key
}

// everyName are names of each kind, relative to the zone.
var everyName = []string{
	"@", "ns1", "x.ns1", "llama", "several", "v4only", "stale", "_why", "region", "eu.region", "mail", "ent", "down.ent", "deep.down.ent", "www",
	"absent", "*absent", "below.llama", "x.wild", "x.y.wild", "*.wild", "wild", "sub.wild", "x.sub.wild", "foo.wild", `a\.b`, `\000`, strings.Repeat("a", 63),
}

var everyType = []string{"A", "AAAA", "TXT", "MX", "NS", "SOA", "CNAME", "DS", "HTTPS", "SRV", "DNSKEY", "CDS", "CDNSKEY", "NSEC", "RRSIG", "ANY", "TYPE65000"}

// TestSigned queries every kind of name and type. Without DO, replies match the unsigned zone. With
// DO, they also carry valid signatures and denial proofs.
func TestSigned(t *testing.T) {
	plain := newHandler(t)
	signed, key := newSignedHandler(t)
	for _, relative := range everyName {
		for _, mnemonic := range everyType {
			qtype, ok := dns.StringToType[mnemonic]
			if !ok {
				qtype = 65000
			}
			name := (&zone{name: "example.test."}).absolute(relative)
			what := name + " " + mnemonic
			query := func(h *handler, flags uint16) *dns.Msg {
				return unpack(t, h.handle(scratch(), raw{name: name, qtype: qtype, opt: optRecord(1232, 0, flags)}.wire(), testSource, overTCP))
			}
			unsigned, without, with := query(plain, 0), query(signed, 0), query(signed, doBit)
			isKeys := relative == "@" && (qtype == dns.TypeDNSKEY || qtype == dns.TypeCDS || qtype == dns.TypeCDNSKEY)
			if got, want := without.String(), unsigned.String(); got != want && !isKeys {
				t.Errorf("%s without DO:\n%s\nwant\n%s", what, got, want)
			}
			verify(t, what, with, key.DNSKEY)
			if qtype == dns.TypeNSEC || qtype == dns.TypeRRSIG {
				if len(with.Answer) == 0 {
					t.Errorf("%s: every name has one", what)
				}
				continue
			}
			if got, want := names(withoutSignatures(with.Answer)), names(without.Answer); !slices.Equal(got, want) {
				t.Errorf("%s: %q, want %q", what, got, want)
			}
			if len(with.Answer) == 0 {
				checkDenial(t, what, with, qtype, without.Rcode == dns.RcodeNameError)
			}
		}
	}
}

// withoutSignatures returns rrs without its RRSIG records.
func withoutSignatures(rrs []dns.RR) []dns.RR {
	return slices.DeleteFunc(slices.Clone(rrs), func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeRRSIG })
}

// verify checks the signature of each record set of a message.
func verify(t *testing.T, what string, msg *dns.Msg, key *dns.DNSKEY) {
	t.Helper()
	for _, section := range [][]dns.RR{msg.Answer, msg.Ns, msg.Extra} {
		sets := map[string][]dns.RR{}
		var sigs []*dns.RRSIG
		for _, rr := range section {
			if sig, ok := rr.(*dns.RRSIG); ok {
				sigs = append(sigs, sig)
			} else if rr.Header().Rrtype != dns.TypeOPT {
				id := fmt.Sprint(rr.Header().Name, rr.Header().Rrtype)
				sets[id] = append(sets[id], rr)
			}
		}
		for _, sig := range sigs {
			id := fmt.Sprint(sig.Hdr.Name, sig.TypeCovered)
			set := sets[id]
			if set == nil {
				if msg.Question[0].Qtype != dns.TypeRRSIG {
					t.Errorf("%s: signature without a record set: %v", what, sig)
				}
				continue
			}
			delete(sets, id)
			if err := sig.Verify(key, set); err != nil || !sig.ValidityPeriod(time.Now()) || sig.Hdr.Ttl != set[0].Header().Ttl || sig.OrigTtl < sig.Hdr.Ttl {
				t.Errorf("%s: %v is invalid for %v: %v", what, sig, set, err)
			}
			if int(sig.Labels) != dns.CountLabel(sig.Hdr.Name) && !strings.HasPrefix(sig.Hdr.Name, "*.") {
				t.Errorf("%s: %v is a wildcard signature", what, sig)
			}
		}
		for _, set := range sets {
			t.Errorf("%s: no signature of %v", what, set)
		}
	}
}

// checkDenial checks the NSEC proof of a negative reply.
func checkDenial(t *testing.T, what string, msg *dns.Msg, qtype uint16, missing bool) {
	t.Helper()
	at := slices.IndexFunc(msg.Ns, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeNSEC })
	if msg.Rcode != dns.RcodeSuccess || at < 0 {
		t.Errorf("%s: no proof:\n%v", what, msg)
		return
	}
	proof := msg.Ns[at].(*dns.NSEC)
	has := func(t uint16) bool { return slices.Contains(proof.TypeBitMap, t) }
	if proof.Hdr.Name != msg.Question[0].Name || !strings.HasPrefix(proof.NextDomain, `\000.`) || proof.Hdr.Ttl > 20 {
		t.Errorf("%s: %v", what, proof)
	}
	if has(qtype) || has(dns.TypeCNAME) || !has(dns.TypeNSEC) || !has(dns.TypeRRSIG) || has(dns.TypeNXNAME) != missing || has(dns.TypeNS) != has(dns.TypeSOA) && qtype != dns.TypeNS && qtype != dns.TypeSOA {
		t.Errorf("%s: incorrect denial %v", what, proof)
	}
}

// TestNSECNeverDeniesExistingTypes checks that no NSEC record denies a type that the name has for any client
// (RFC 8198).
func TestNSECNeverDeniesExistingTypes(t *testing.T) {
	h, _ := newSignedHandler(t)
	for _, name := range everyName {
		name = (&zone{name: "example.test."}).absolute(name)
		ask := func(qtype uint16, client []byte) *dns.Msg {
			return unpack(t, h.handle(scratch(), raw{name: name, qtype: qtype, opt: optRecord(1232, 0, doBit, client)}.wire(), testSource, overTCP))
		}
		eu, us := option(dns.EDNS0SUBNET, 0, 1, 24, 0, 81, 2, 69), option(dns.EDNS0SUBNET, 0, 1, 24, 0, 8, 8, 8)
		var has []uint16
		for _, mnemonic := range everyType[:13] {
			for _, client := range [][]byte{eu, us} {
				if msg := ask(dns.StringToType[mnemonic], client); len(msg.Answer) > 0 {
					has = append(has, msg.Answer[0].Header().Rrtype)
				}
			}
		}
		for _, mnemonic := range everyType[:13] {
			msg := ask(dns.StringToType[mnemonic], us)
			for _, rr := range msg.Ns {
				proof, ok := rr.(*dns.NSEC)
				for _, rtype := range has {
					if ok && !slices.Contains(proof.TypeBitMap, rtype) && rtype != dns.TypeCNAME {
						t.Errorf("asked for %s, %v denies %s, which it has", mnemonic, proof, dns.Type(rtype))
					}
				}
			}
		}
	}
}

// TestCompactAnswers checks that a query with CO gets NXDOMAIN and CO.
func TestCompactAnswers(t *testing.T) {
	h, _ := newSignedHandler(t)
	for _, test := range []struct {
		name  string
		flags uint16
		rcode int
		co    bool
	}{
		{"absent.example.test.", doBit | coBit, dns.RcodeNameError, true},
		{"absent.example.test.", doBit, dns.RcodeSuccess, false},
		{"absent.example.test.", coBit, dns.RcodeNameError, false},
		{"ent.example.test.", doBit | coBit, dns.RcodeSuccess, false},
	} {
		msg := unpack(t, h.handle(scratch(), raw{name: test.name, qtype: dns.TypeA, opt: optRecord(1232, 0, test.flags)}.wire(), testSource, overTCP))
		if msg.Rcode != test.rcode || msg.IsEdns0().Co() != test.co {
			t.Errorf("%+v: %v", test, msg)
		}
	}
}

// TestTruncatedSignatures: a record set and its signatures are left out together.
func TestTruncatedSignatures(t *testing.T) {
	h, key := newSignedHandler(t)
	for _, name := range everyName {
		for _, qtype := range []uint16{dns.TypeA, dns.TypeNS, dns.TypeMX, dns.TypeDNSKEY, dns.TypeANY} {
			for _, payload := range []uint16{512, 700, 4096} {
				name := (&zone{name: "example.test."}).absolute(name)
				wire := h.handle(scratch(), raw{name: name, qtype: qtype, opt: optRecord(payload, 0, doBit)}.wire(), testSource, overUDP)
				msg := unpack(t, wire)
				if len(wire) > int(min(payload, 1232)) || msg.IsEdns0() == nil {
					t.Errorf("%s of %d octets: %d", name, payload, len(wire))
				}
				verify(t, name, msg, key.DNSKEY)
			}
		}
	}
}

// TestDelv validates replies with delv, using the zone's key as the only trust anchor.
func TestDelv(t *testing.T) {
	t.Parallel()
	delv, err := exec.LookPath("delv")
	if err != nil {
		t.Skip("delv is not installed (Debian: bind9-dnsutils)")
	}
	types := []string{"A", "TXT", "HTTPS"} // delv starts slowly, so query one type per name
	for algorithm, every := range map[uint8]int{dns.ECDSAP256SHA256: 1, dns.ED25519: 8} {
		keys, key := newSigningKey(t, algorithm)
		_, addr := serve(t, func(o *Options) { o.Zone.Keys = keys })
		anchors := filepath.Join(t.TempDir(), "anchors")
		text := fmt.Sprintf("trust-anchors { example.test. static-key 257 3 %d %q; };\n", algorithm, key.DNSKEY.PublicKey)
		if err := os.WriteFile(anchors, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(everyName); i += every {
			name := (&zone{name: "example.test."}).absolute(everyName[i])
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			out, err := exec.CommandContext(ctx, delv, "@"+addr.Addr().String(), "-p", strconv.Itoa(int(addr.Port())), "-a", anchors, "+root=example.test", name, types[i%len(types)]).CombinedOutput()
			cancel()
			if err != nil || !strings.Contains(string(out), "fully validated") {
				t.Errorf("%s %s: %v\n%s", name, types[i%len(types)], err, out)
			}
		}
	}
}

// TestFastPathFollowsKeyChanges checks that fast-path replies follow key changes immediately and renew their
// signatures.
func TestFastPathFollowsKeyChanges(t *testing.T) {
	noon := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	change := noon.Add(90 * time.Minute)
	long := noon.Add(-24 * time.Hour)
	keys, all := generateKeys(t, dns.ED25519, 2,
		dnssec.Times{Created: long, Publish: long, Activate: long, Inactive: change, Delete: change.Add(time.Hour)}, dnssec.Times{Created: long, Publish: long, Activate: change})
	now := noon
	opts := testOptions()
	opts.Zone.Keys, opts.Now = keys, func() time.Time { return now }
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	worker, copies := newWorkerState(1), 0
	for ; now.Before(noon.Add(10 * 24 * time.Hour)); now = now.Add(90 * time.Minute) {
		for range 4 {
			msg := unpack(t, s.handler.handleWith(worker, scratch(), raw{name: "llama.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, doBit)}.wire(), testSource, overUDP))
			sig, want := msg.Answer[1].(*dns.RRSIG), all[0]
			if !now.Before(change) {
				want = all[1]
			}
			if err := sig.Verify(want.DNSKEY, msg.Answer[:1]); err != nil || time.Unix(int64(sig.Expiration), 0).Sub(now) < 24*time.Hour {
				t.Fatalf("%v: %v, %v", now, sig, err)
			}
		}
		if _, made := answerUS.templates.Find(s.handler.epoch.Load(), "llama.example.test.", template.KindOf(dns.TypeA, true, true, false, false)); made {
			copies++
		}
	}
	if copies < 130 {
		t.Errorf("%d of 160 times replies were copied", copies)
	}
}

// TestKeyChangesWithoutDO checks that queries without DO also see key changes.
func TestKeyChangesWithoutDO(t *testing.T) {
	noon := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	long, change := noon.Add(-24*time.Hour), noon.Add(time.Minute)
	keys, _ := generateKeys(t, dns.ED25519, 2, dnssec.Times{Created: long, Publish: long, Activate: long}, dnssec.Times{Created: long, Publish: change, Activate: change})
	now, opts := noon, testOptions()
	opts.Zone.Keys, opts.Now = keys, func() time.Time { return now }
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	worker := newWorkerState(1)
	for i, want := range []int{1, 1, 1, 2, 2} {
		if i == 3 {
			now = change
		}
		msg := unpack(t, s.handler.handleWith(worker, scratch(), raw{name: "example.test.", qtype: dns.TypeDNSKEY}.wire(), testSource, overUDP))
		if len(msg.Answer) != want {
			t.Errorf("query %d: %d keys, want %d", i, len(msg.Answer), want)
		}
	}
}

// TestFloodOfNames checks that a random-name flood gets signed denials and then SERVFAIL, while
// existing names are still signed.
func TestFloodOfNames(t *testing.T) {
	h, key := newSignedHandler(t)
	ask := func(name string, qtype uint16) *dns.Msg {
		return unpack(t, h.handle(scratch(), raw{name: name, qtype: qtype, opt: optRecord(1232, 0, doBit)}.wire(), testSource, overTCP))
	}
	const maximum = 5000
	signed, refused := 0, 0
	for i := range maximum {
		name := fmt.Sprintf("r%d.example.test.", i)
		if i%2 == 0 {
			name = fmt.Sprintf("r%d.wild.example.test.", i)
		}
		switch msg := ask(name, dns.TypeTXT); {
		case msg.Rcode == dns.RcodeServerFailure && len(msg.Answer)+len(msg.Ns) == 0:
			refused++
		case len(msg.Answer) == 2 || len(msg.Ns) == 4:
			signed++
		default:
			t.Fatalf("an unsigned reply:\n%v", msg)
		}
	}
	if signed < maximum/2 || refused < maximum/10 || signed+refused != maximum {
		t.Errorf("%d signed, %d refused", signed, refused)
	}
	made := h.metrics.signatures.Collectors()[0].(*prometheus.CounterVec).WithLabelValues("zone")
	before := testutil.ToFloat64(made)
	ask("counted.example.test.", dns.TypeA) // TTL 0 marks a per-client answer
	if n := testutil.ToFloat64(made); n != before {
		t.Errorf("an uncacheable answer used %v signatures of the zone's budget", n-before)
	}
	for _, name := range []string{"llama.example.test.", "mail.example.test."} {
		if msg := ask(name, dns.TypeA); len(msg.Answer) != 2 {
			t.Errorf("%s is not answered in a flood:\n%v", name, msg)
		} else {
			verify(t, name, msg, key.DNSKEY)
		}
	}
}

// unsureAnswerer has heard of no region.
type unsureAnswerer struct{ fakeAnswerer }

func (*unsureAnswerer) Lookup(string, Client) (*Answer, uint8, Result) { return nil, 0, Unsure }

// TestUnsureNamesAnswerUnroutedTypes checks that CAA never fails, and that its denial denies no routed type.
func TestUnsureNamesAnswerUnroutedTypes(t *testing.T) {
	keys, key := newSigningKey(t, dns.ECDSAP256SHA256)
	opts := testOptions()
	opts.Zone.Keys = keys
	opts.Zone.Static = []string{`*.wild CAA 0 issue "ca.example"`, `*.alias CNAME cdn.example.`}
	opts.Answerer = &unsureAnswerer{}
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	for prefix, records := range map[string]int{"": 0, "big.eu.": 0, "x.alias.": 0, "x.wild.": 1} {
		name := prefix + "example.test."
		query := func(qtype uint16) *dns.Msg {
			return unpack(t, s.handler.handle(scratch(), raw{name: name, qtype: qtype, opt: optRecord(1232, 0, doBit)}.wire(), testSource, overTCP))
		}
		caa := query(dns.TypeCAA)
		verify(t, name, caa, key.DNSKEY)
		if caa.Rcode != dns.RcodeSuccess || len(withoutSignatures(caa.Answer)) != records {
			t.Errorf("want %d CAA records:\n%v", records, caa)
		}
		for _, qtype := range routedTypes {
			if got := query(qtype); got.Rcode != dns.RcodeServerFailure {
				t.Errorf("want SERVFAIL:\n%v", got)
			}
			for _, rr := range caa.Ns {
				if proof, ok := rr.(*dns.NSEC); ok && !slices.Contains(proof.TypeBitMap, qtype) {
					t.Errorf("%v denies %s", proof, dns.TypeToString[qtype])
				}
			}
		}
	}
}
