package dnssec

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// address is an A set of one record.
func address(owner, addr string, ttl uint32) []dns.RR {
	return []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: owner, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: ttl}, A: net.ParseIP(addr)}}
}

// rig is a signer with one key.
type rig struct {
	*testing.T
	signer *Signer
	keys   *Keys
	key    *Key
}

func newRig(t *testing.T) *rig {
	t.Helper()
	key := scheduledKey(t, true, -1, -1)
	keys, err := NewKeys([]*Key{key}, hour, false)
	if err != nil {
		t.Fatal(err)
	}
	return &rig{t, New(NewMetrics()), keys, key}
}

// sign signs one set, checks the signature at that time, and returns both.
func (r *rig) sign(now time.Time, set []dns.RR, transient bool) (dns.RR, *dns.RRSIG, time.Time, error) {
	r.Helper()
	reply := r.signer.Reply(r.keys, now)
	out := reply.Sign(set, transient)
	until, err := reply.Done()
	if err != nil {
		return nil, nil, until, err
	}
	sig := out[1].(*dns.RRSIG)
	if err := sig.Verify(r.key.DNSKEY, out[:1]); len(out) != 2 || err != nil || !sig.ValidityPeriod(now) {
		r.Fatalf("%v: %v, %v", now, out, err)
	}
	return out[0], sig, until, nil
}

// mustSign signs a record set of the zone and fails the test on error.
func (r *rig) mustSign(now time.Time, set []dns.RR) {
	r.Helper()
	if _, _, _, err := r.sign(now, set, false); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) made() int {
	return int(testutil.ToFloat64(r.signer.metrics.made[false]) + testutil.ToFloat64(r.signer.metrics.made[true]))
}

// TestSignedOnce checks that a signature is reused across clients, letter case and TTLs.
func TestSignedOnce(t *testing.T) {
	r := newRig(t)
	for _, set := range [][]dns.RR{
		address("llama.example.test.", "192.0.2.1", 20), address("llama.example.test.", "192.0.2.1", 5), address("lLaMa.eXample.test.", "192.0.2.1", 60),
	} {
		_, sig, _, err := r.sign(noon, set, false)
		if err != nil || sig.Hdr.Ttl != set[0].Header().Ttl || sig.Hdr.Name != set[0].Header().Name || sig.OrigTtl != 60 {
			t.Errorf("%v, %v", sig, err)
		}
	}
	if r.made() != 1 {
		t.Errorf("%d signatures", r.made())
	}
	for _, set := range [][]dns.RR{
		address("llama.example.test.", "192.0.2.2", 20), address("mistral.example.test.", "192.0.2.1", 20), address("llama.example.test.", "192.0.2.1", 3600),
	} {
		r.mustSign(noon, set)
	}
	if r.made() != 4 {
		t.Errorf("%d signatures of four sets", r.made())
	}
}

// TestDuplicatesMerge checks that concurrent requests for a set sign it once.
func TestDuplicatesMerge(t *testing.T) {
	r := newRig(t)
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			for i := range 20 {
				reply := r.signer.Reply(r.keys, noon)
				reply.Sign(address(fmt.Sprintf("n%d.example.test.", i), "192.0.2.1", 20), i%2 == 0)
				if _, err := reply.Done(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if r.made() != 20 {
		t.Errorf("%d signatures of 20 sets", r.made())
	}
}

// TestRenewal queries hourly for two weeks. Signatures must always have over a day left, be renewed
// about every two days, and not stay synchronized.
func TestRenewal(t *testing.T) {
	r := newRig(t)
	const sets, fortnight = 4, 14 * 24
	renewed := map[int]int{} // by hour
	last := map[int]string{}
	for at := range fortnight {
		now := noon.Add(time.Duration(at) * hour)
		for i := range sets {
			_, sig, until, err := r.sign(now, address(fmt.Sprintf("n%d.example.test.", i), "192.0.2.1", 20), false)
			if err != nil {
				t.Fatal(err)
			}
			if end := time.Unix(int64(sig.Expiration), 0); end.Sub(now) < 30*hour || until.After(end.Add(-24*hour)) || until.Before(now) {
				t.Fatalf("%v: ends %v, to be renewed %v", now, end, until)
			}
			if sig.Signature != last[i] {
				renewed[at]++
				last[i] = sig.Signature
			}
		}
	}
	if n := r.made(); n < sets*fortnight/60 || n > sets*fortnight/36+sets {
		t.Errorf("%d signatures of %d sets in a fortnight", n, sets)
	}
	delete(renewed, 0)
	if len(renewed) < r.made()/2 {
		t.Errorf("renewed together: %v", renewed)
	}
	// A week of disuse or a clock set back forces new signatures.
	for _, now := range []time.Time{noon.Add((fortnight + 7*24) * hour), noon} {
		if _, sig, _, err := r.sign(now, address("n0.example.test.", "192.0.2.1", 20), false); err != nil || sig.Signature == last[0] {
			t.Errorf("%v: %v, %v", now, sig, err)
		}
	}
}

// TestClock checks that signing tolerates a day of clock skew but fails in 1970.
func TestClock(t *testing.T) {
	r := newRig(t)
	set := address("llama.example.test.", "192.0.2.1", 20)
	for _, off := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, sig, _, err := r.sign(noon.Add(off), set, false)
		if err != nil || !sig.ValidityPeriod(noon) || !sig.ValidityPeriod(noon.Add(24*time.Hour)) {
			t.Errorf("%v off: %v, %v", off, sig, err)
		}
	}
	if _, _, _, err := r.sign(time.Unix(60, 0), set, false); !errors.Is(err, ErrClock) {
		t.Errorf("in 1970: %v", err)
	}
}

// TestFloods checks that transient names have their own signing budget and cache bound, and that
// existing names fall back to their last signed answer.
func TestFloods(t *testing.T) {
	r := newRig(t)
	r.signer.transient.budget, r.signer.transient.size = budget{burst: 50, rate: 10}, 40
	r.signer.stable.budget = budget{burst: 3, rate: 1}
	known := address("llama.example.test.", "192.0.2.1", 20)
	r.mustSign(noon, known)
	random, refused := 0, 0
	flood := func(now time.Time) {
		for range 100 {
			random++
			_, _, _, err := r.sign(now, []dns.RR{Deny(fmt.Sprintf("r%d.example.test.", random), []uint16{dns.TypeNXNAME}, dns.TypeA, 20)}, true)
			if errors.Is(err, ErrBusy) {
				refused++
			} else if err != nil {
				t.Fatal(err)
			}
		}
	}
	flood(noon)
	if refused != 50 {
		t.Errorf("%d of 100 refused", refused)
	}
	flood(noon.Add(time.Second))
	if refused != 50+90 || testutil.ToFloat64(r.signer.metrics.missed[true]) != 140 {
		t.Errorf("%d of 200 refused", refused)
	}
	if n := len(r.signer.transient.young) + len(r.signer.transient.old); n > 40 {
		t.Errorf("%d are kept", n)
	}
	r.mustSign(noon.Add(time.Second), known)
	if r.made() != 1+60 {
		t.Errorf("%d signatures", r.made())
	}

	for i := 2; i < 9; i++ {
		now := noon.Add(time.Second)
		a, sig, until, err := r.sign(now, address("llama.example.test.", fmt.Sprintf("192.0.2.%d", i), 20), false)
		want, ttl := fmt.Sprintf("192.0.2.%d", min(i, 4)), uint32(20)
		if i > 4 {
			ttl = fallbackTTL
		}
		if err != nil || a.(*dns.A).A.String() != want || a.Header().Ttl != ttl || sig.Hdr.Ttl != ttl || (i > 4) != until.Equal(now) {
			t.Errorf("%v until %v, %v; want %s", a, until, err, want)
		}
	}
	if _, _, _, err := r.sign(noon.Add(time.Second), address("new.example.test.", "192.0.2.1", 20), false); !errors.Is(err, ErrBusy) {
		t.Errorf("a name without an earlier answer: %v", err)
	}
}

// TestAfter checks that no name sorts between a name and its successor.
func TestAfter(t *testing.T) {
	long := func(first string, octets int) string { // a name of so many octets on the wire
		name := "example.test."
		for rest := octets - 14 - len(first) - 1; rest > 0; {
			n := min(63, rest-1)
			if rest-1-n == 1 { // would leave an empty label
				n--
			}
			name = repeat('x', n) + "." + name
			rest -= n + 1
		}
		return first + "." + name
	}
	for _, test := range []struct{ name, want string }{
		{"a.example.test.", `\000.a.example.test.`},
		{`\000.example.test.`, `\000.\000.example.test.`},
		{long("abc", 253), `\000.` + long("abc", 253)},
		{long("abc", 254), long("abd", 254)},
		{long("ab@", 255), long("ab[", 255)},
	} {
		if got := successor(test.name); got != test.want {
			t.Errorf("after %s comes %s, want %s", test.name, got, test.want)
		}
		if _, ok := dns.IsDomainName(successor(test.name)); !ok {
			t.Errorf("%s is not a valid name", successor(test.name))
		}
	}
}

func repeat(c byte, n int) string {
	out := make([]byte, n)
	for i := range out {
		out[i] = c
	}
	return string(out)
}
