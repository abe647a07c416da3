package ticket

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	chat  = Scope{Region: "eu", Method: "POST", Path: "/v1/chat/completions"}
)

// newOpener returns an Opener that accepts API keys that begin with "key".
func newOpener(tb testing.TB, secret string, at time.Time) (*Opener, []byte) {
	tb.Helper()
	o := NewOpener(at, func(token string) (string, bool) { return token, strings.HasPrefix(token, "key") })
	return o, setSecret(tb, o, secret)
}

func setSecret(tb testing.TB, o *Opener, secret string) []byte {
	tb.Helper()
	public, err := o.SetSecret([]byte(strings.Repeat(secret, 32)))
	if err != nil {
		tb.Fatal(err)
	}
	return public
}

func seal(tb testing.TB, token string, at time.Time, keys ...[]byte) string {
	tb.Helper()
	ticket, err := Seal(keys, chat, token, at)
	if err != nil {
		tb.Fatal(err)
	}
	return ticket
}

func expect(t *testing.T, o *Opener, ticket string, at time.Time, want error) {
	t.Helper()
	if token, err := o.Open(ticket, chat, at); !errors.Is(err, want) || (token == "") != (want != nil) {
		t.Errorf("Open = %q, %v; want error %v", token, err, want)
	}
}

func TestScope(t *testing.T) {
	o, public := newOpener(t, "a", start)
	ticket := seal(t, "key", start, public)
	for _, s := range []Scope{{"us", chat.Method, chat.Path}, {chat.Region, "DELETE", chat.Path}, {chat.Region, chat.Method, "/v1/embeddings"}} {
		if _, err := o.Open(ticket, s, start); !errors.Is(err, errInvalid) {
			t.Errorf("%v: %v", s, err)
		}
	}
	if token, err := o.Open(ticket, chat, start); token != "key" || err != nil {
		t.Errorf("Open = %q, %v", token, err)
	}
}

func TestLifetime(t *testing.T) {
	o, public := newOpener(t, "a", start)
	expect(t, o, seal(t, "key", start, public), start.Add(-maxSkew-time.Millisecond), errExpired)
	ticket := seal(t, "key", start, public)
	expect(t, o, ticket, start.Add(-maxSkew), nil)
	for age := -maxSkew; age <= Lifetime; age += 5 * time.Second {
		expect(t, o, ticket, start.Add(age), errUsed)
	}
	expect(t, o, ticket, start.Add(Lifetime+time.Millisecond), errExpired)

	later := start.Add(2 * Lifetime)
	expect(t, o, seal(t, "key", later, public), later, nil)
	if n := len(o.used.windows); n != 1 {
		t.Errorf("%d windows are kept, want 1", n)
	}
	expect(t, o, ticket, start, errEarly) // the clock was set back
}

func TestConcurrentUse(t *testing.T) {
	o, public := newOpener(t, "a", start)
	ticket := seal(t, "key", start, public)
	var opened atomic.Int32
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, err := o.Open(ticket, chat, start); err == nil {
				opened.Add(1)
			}
		})
	}
	wg.Wait()
	if opened.Load() != 1 {
		t.Errorf("opened %d times", opened.Load())
	}
}

func TestSeveralAgents(t *testing.T) {
	a, publicA := newOpener(t, "a", start)
	b, publicB := newOpener(t, "b", start)
	replica, _ := newOpener(t, "a", start)
	ticket, now := seal(t, "key", start, publicA, publicB), start.Add(time.Second)
	for _, o := range []*Opener{a, b, replica} {
		expect(t, o, ticket, now, nil)
		expect(t, o, ticket, now, errUsed)
	}
	restarted, _ := newOpener(t, "a", now)
	expect(t, restarted, ticket, now, errEarly)
	other, _ := newOpener(t, "c", start)
	expect(t, other, ticket, now, errInvalid)
}

func TestRotation(t *testing.T) {
	o, old := newOpener(t, "a", start)
	setSecret(t, o, "b")
	current := setSecret(t, o, "b")
	first, second, _ := strings.Cut(seal(t, "key", start, old, current), ".")
	expect(t, o, first, start, nil)
	expect(t, o, second, start, errUsed) // the parts are one ticket
	setSecret(t, o, "c")
	expect(t, o, seal(t, "key", start, old), start, errInvalid)
}

func TestReplayCacheIsBounded(t *testing.T) {
	o, public := newOpener(t, "a", start)
	o.used.limit, o.used.reserve = 2, 1
	expect(t, o, seal(t, "wrong", start, public), start, nil)
	if len(o.used.windows) != 0 {
		t.Error("a ticket without a valid key was recorded")
	}
	for _, want := range []error{nil, nil, errFull} {
		expect(t, o, seal(t, "key-busy", start, public), start, want)
	}
	for _, want := range []error{nil, errFull} {
		expect(t, o, seal(t, "key-quiet", start, public), start, want)
	}
}

func TestSealBounds(t *testing.T) {
	o, public := newOpener(t, "a", start)
	_, other := newOpener(t, "b", start)
	keys, token := append(slices.Repeat([][]byte{other}, maxRecipients-1), public), strings.Repeat("k", maxToken)
	largest := seal(t, token, start, keys...)
	expect(t, o, largest, start, nil)
	if len(largest) > 2200 || seal(t, token+"k", start, public) != "" {
		t.Errorf("the largest ticket has %d bytes, or an over-long token was sealed", len(largest))
	}
	for _, bad := range [][][]byte{append(keys, other), {{1}}, {make([]byte, 32)}} {
		if _, err := Seal(bad, chat, "key", start); err == nil {
			t.Errorf("sealed to %x", bad)
		}
	}
}

func FuzzOpen(f *testing.F) {
	o, public := newOpener(f, "a", start)
	valid := seal(f, "key", start, public)
	for _, seed := range []string{"", "....", "%", valid, valid[:8], valid[:60], "AAAA." + valid} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, ticket string) {
		if token, err := o.Open(ticket, chat, start); err == nil && token != "key" {
			t.Errorf("opened as %q", token)
		}
	})
}

func FuzzCut(f *testing.F) {
	for _, seed := range []string{"/a", "/a?", "/a?&&b=%zz;", "/a?x_rhumb_ticket=1", "/a?rhumb_ticket=1&b&rhumb_ticket=2"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, uri string) {
		clean, _ := Cut(uri)
		if rest, ticket := Cut(Add(clean, "T")); rest != clean || ticket != "T" {
			t.Errorf("Cut(Add(%q)) = %q, %q", clean, rest, ticket)
		}
		if clean != uri && !strings.Contains(uri, "?"+Param+"=") && !strings.Contains(uri, "&"+Param+"=") {
			t.Errorf("Cut(%q) = %q", uri, clean)
		}
	})
}

func TestLongToken(t *testing.T) {
	o, public := newOpener(t, "a", start)
	_, other := newOpener(t, "b", start)
	keys := append(slices.Repeat([][]byte{other}, maxRecipients-1), public)
	token := "key." + strings.Repeat("c", maxJWT-6) + ".s"
	sealed := seal(t, token, start, keys...)
	if len(sealed) > 7000 || seal(t, token+"s", start, public) != "" || seal(t, token, start) != "" {
		t.Errorf("the largest ticket has %d bytes, or a token that is too long or has no recipient was sealed", len(sealed))
	}
	parts, _, _ := strings.Cut(sealed, "~")
	_, foreign, _ := strings.Cut(seal(t, token, start, public), "~")
	for _, damaged := range []string{sealed[:len(sealed)-4], parts + "~", parts + "~" + foreign, seal(t, "key", start, public) + "~" + foreign} {
		expect(t, o, damaged, start, errInvalid)
	}
	if got, err := o.Open(sealed, chat, start); got != token || err != nil {
		t.Errorf("Open returned %d bytes, %v; want the token", len(got), err)
	}
	expect(t, o, sealed, start, errUsed)
}
