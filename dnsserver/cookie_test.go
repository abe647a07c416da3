package dnsserver

import (
	"bytes"
	"encoding/hex"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
)

// withCookie is a query with a cookie option.
func withCookie(name string, data ...byte) raw {
	return raw{name: name, qtype: dns.TypeA, opt: optRecord(1232, 0, 0, option(dns.EDNS0COOKIE, data...))}
}

// cookieOf returns a reply's cookie option, nil if it has none.
func cookieOf(t testing.TB, reply *dns.Msg) []byte {
	t.Helper()
	if opt := reply.IsEdns0(); opt != nil {
		for _, o := range opt.Option {
			if c, ok := o.(*dns.EDNS0_COOKIE); ok {
				data, err := hex.DecodeString(c.Cookie)
				if err != nil {
					t.Fatal(err)
				}
				return data
			}
		}
	}
	return nil
}

// TestCookies asks two servers that share a secret, and a third, by UDP and TCP.
func TestCookies(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	secrets, err := cookie.Parse("e5e973e5a6b2a43f48e7dc849e37bfcf")
	if err != nil {
		t.Fatal(err)
	}
	shared := func(o *Options) { o.Cookies, o.Now = secrets, func() time.Time { return now } }
	first, _ := serve(t, shared)
	second, _ := serve(t, shared)
	stranger, _ := serve(t, nil)
	client := []byte("8 octets")
	for _, tcp := range []bool{false, true} {
		got := cookieOf(t, unpack(t, exchange(t, first, tcp, withCookie("llama.example.test.", client...).wire())))
		if len(got) != 24 || !bytes.Equal(got[:8], client) || got[8] != 1 {
			t.Fatalf("cookie %x", got)
		}
		if secrets.Check(got, netip.MustParseAddr("127.0.0.1"), now) != cookie.Proven {
			t.Errorf("cookie %x is not RFC 9018's", got)
		}
		// Without a question the rcode says whether the cookie is good (RFC 7873 section 5.4).
		ask := raw{bare: true, tail: optRecord(1232, 0, 0, option(dns.EDNS0COOKIE, got...)), counts: [4]uint16{0, 0, 0, 1}}
		for s, want := range map[*Server]int{first: dns.RcodeSuccess, second: dns.RcodeSuccess, stranger: dns.RcodeBadCookie} {
			msg := unpack(t, exchange(t, s, tcp, ask.wire()))
			if msg.Rcode != want || len(cookieOf(t, msg)) != 24 || len(msg.Question) != 0 {
				t.Errorf("%v, want rcode %d and a cookie", msg, want)
			}
		}
		// An invalid cookie does not prevent an answer (section 5.2.3).
		if msg := unpack(t, exchange(t, stranger, tcp, withCookie("llama.example.test.", got...).wire())); msg.Rcode != dns.RcodeSuccess || len(msg.Answer) != 1 {
			t.Errorf("with another server's cookie: %v", msg)
		}
	}
	for size, want := range map[int]int{0: 1, 7: 1, 8: 0, 9: 1, 15: 1, 16: 0, 40: 0, 41: 1} {
		msg := unpack(t, exchange(t, first, false, withCookie("llama.example.test.", make([]byte, size)...).wire()))
		if msg.Rcode != want {
			t.Errorf("a cookie of %d octets: rcode %d, want %d", size, msg.Rcode, want)
		}
	}
}

// TestSecretRolls rotates the secret one server at a time (RFC 9018 section 5) and checks that no
// cookie is rejected.
func TestSecretRolls(t *testing.T) {
	old, next := cookie.Random()[0], cookie.Random()[0]
	opts := testOptions()
	opts.Cookies = cookie.Secrets{old}
	var servers [2]*Server
	for i := range servers {
		servers[i], _ = serve(t, func(o *Options) { o.Cookies = opts.Cookies })
	}
	held := []byte("8 octets")
	for _, secrets := range []cookie.Secrets{{old, next}, {next, old}, {next}} {
		for _, changed := range servers {
			opts.Cookies = secrets
			if err := changed.Reload(opts); err != nil {
				t.Fatal(err)
			}
			for _, s := range servers {
				msg := unpack(t, exchange(t, s, false, raw{bare: true, tail: optRecord(1232, 0, 0, option(dns.EDNS0COOKIE, held...)), counts: [4]uint16{0, 0, 0, 1}}.wire()))
				if msg.Rcode != dns.RcodeSuccess {
					t.Fatalf("cookie refused with %d secrets", len(secrets))
				}
				held = cookieOf(t, msg)
			}
		}
	}
}

// TestRate exceeds the rate limit with the clock frozen.
func TestRate(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	s, _ := serve(t, func(o *Options) {
		o.Rate, o.Now = rrl.Options{Data: 10, Other: 5, Slip: 1}, func() time.Time { return now }
	})
	plain := raw{name: "llama.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, 0)}
	for range 11 { // the burst, and one that goes over it
		if msg := unpack(t, exchange(t, s, false, plain.wire())); len(msg.Answer) != 1 {
			t.Fatalf("within the limit: %v", msg)
		}
	}
	query := plain.wire()
	over := exchange(t, s, false, query)
	if msg := unpack(t, over); !msg.Truncated || msg.Rcode != 0 || len(msg.Answer)+len(msg.Ns) != 0 || len(over) > len(query) {
		t.Errorf("over the limit: %d octets for %d: %v", len(over), len(query), msg)
	}
	if msg := unpack(t, exchange(t, s, true, query)); len(msg.Answer) != 1 {
		t.Errorf("by TCP: %v", msg)
	}
	// Denials have a limit of their own.
	absent := raw{name: "absent.example.test.", qtype: dns.TypeA}
	for range 6 {
		if msg := unpack(t, exchange(t, s, false, absent.wire())); msg.Rcode != dns.RcodeNameError {
			t.Fatalf("a denial within the limit: %v", msg)
		}
	}
	if msg := unpack(t, exchange(t, s, false, absent.wire())); !msg.Truncated {
		t.Errorf("a denial over the limit: %v", msg)
	}
	// A client that supports cookies gets one, which exempts it from the limit.
	msg := unpack(t, exchange(t, s, false, withCookie("llama.example.test.", []byte("8 octets")...).wire()))
	known := cookieOf(t, msg)
	if msg.Rcode != dns.RcodeBadCookie || msg.Truncated || len(known) != 24 {
		t.Fatalf("over the limit with a client's cookie: %v", msg)
	}
	for range 100 {
		if msg := unpack(t, exchange(t, s, false, withCookie("llama.example.test.", known...).wire())); len(msg.Answer) != 1 {
			t.Fatalf("with a cookie: %v", msg)
		}
	}
	if got := testutil.ToFloat64(s.metrics.limited.WithLabelValues("truncated")); got != 2 {
		t.Errorf("%v replies counted as truncated, want 2", got)
	}
	opts := testOptions()
	if err := s.Reload(opts); err != nil {
		t.Fatal(err)
	}
	if msg := unpack(t, exchange(t, s, false, query)); len(msg.Answer) != 1 {
		t.Errorf("without a limit: %v", msg)
	}
}
