package challenge

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func authority(tb testing.TB) *fleet.Authority {
	tb.Helper()
	a, err := fleet.NewAuthority("test", epoch.Add(-time.Hour), 24*time.Hour)
	if err != nil {
		tb.Fatal(err)
	}
	return a
}

func identity(tb testing.TB, a *fleet.Authority, role fleet.Role, name string) *fleet.Identity {
	tb.Helper()
	r := fleet.Request{Role: role, Name: name, Lifetime: 12 * time.Hour}
	if role == fleet.RoleRegion {
		at, err := core.ParseEndpoint("http://192.0.2.1")
		if err != nil {
			tb.Fatal(err)
		}
		r.Grant.Endpoints = []core.Endpoint{at}
	}
	id, err := a.Issue(r, epoch.Add(-time.Hour))
	if err != nil {
		tb.Fatal(err)
	}
	return id
}

// fakeSpeaker returns a fixed response and records the mark it was given.
type fakeSpeaker struct {
	id    *fleet.Identity
	says  string
	above *Mark
}

func (s *fakeSpeaker) Identity() *fleet.Identity { return s.id }

func (*fakeSpeaker) Roster(core.RosterID) []byte { return nil }

func (s *fakeSpeaker) Account(above *Mark) (*wire.State, error) {
	s.above = above
	return &wire.State{Certs: [][]byte{s.id.Cert.DER}, Held: []*wire.Held{{Envelope: []byte(s.says)}}}, nil
}

func TestAnswer(t *testing.T) {
	a := authority(t)
	roots := fleet.NewRoots(a)
	eu := &fakeSpeaker{id: identity(t, a, fleet.RoleRegion, "eu"), says: "well"}
	mark := Mark{Agent: "eu/a", Epoch: 7, Version: 1 << 60}
	q, token := Question{Region: "eu", Above: &mark}.Sign(identity(t, a, fleet.RoleDirector, "ns1"))
	answer, err := NewRespondent("eu", roots).Respond(token, eu, epoch)
	if err != nil {
		t.Fatal(err)
	}
	by, state, err := q.Open(answer, fleet.NewTokenVerifier(roots), epoch)
	if err != nil || by.Name != "eu" || string(state.GetHeld()[0].GetEnvelope()) != "well" {
		t.Errorf("%v returned %v, %v", by, state, err)
	}
	if eu.above == nil || *eu.above != mark {
		t.Errorf("the agent received mark %v", eu.above)
	}
}

// Only valid requests from directors are answered.
func TestInvalidRequestsAreRejected(t *testing.T) {
	a, other := authority(t), authority(t)
	ns1 := identity(t, a, fleet.RoleDirector, "ns1")
	ask := func(by *fleet.Identity, region core.RegionID) string {
		_, token := Question{Region: region}.Sign(by)
		return token
	}
	roots := fleet.NewRoots(a)
	r := NewRespondent("eu", roots)
	eu := &fakeSpeaker{id: identity(t, a, fleet.RoleRegion, "eu")}
	heard := ask(ns1, "eu")
	if _, err := r.Respond(heard, eu, epoch); err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct {
		token string
		after time.Duration
		want  error
	}{
		"nothing":                  {"", 0, ErrMalformed},
		"a bare nonce":             {"0123456789abcdef", 0, ErrMalformed},
		"not JSON":                 {ns1.Token(requestDomain, []byte("hello")), 0, ErrMalformed},
		"a short nonce":            {ns1.Token(requestDomain, []byte(`{"region":"eu","nonce":"AAAA"}`)), 0, ErrMalformed},
		"overheard":                {heard, 0, ErrRepeated},
		"overheard a minute ago":   {heard, time.Minute, ErrRepeated},
		"another region's":         {ask(ns1, "us"), 0, ErrElsewhere},
		"a region's":               {ask(eu.id, "eu"), 0, fleet.ErrRefused},
		"another fleet's":          {ask(identity(t, other, fleet.RoleDirector, "ns1"), "eu"), 0, fleet.ErrRefused},
		"signed for something":     {ns1.Token(fleet.MemberDomain, []byte(`{"region":"eu","nonce":"AAAAAAAAAAAAAAAAAAAAAA=="}`)), 0, fleet.ErrRefused},
		"by an expired director's": {ask(ns1, "eu"), 20 * time.Hour, fleet.ErrRefused},
	} {
		if answer, err := r.Respond(x.token, eu, epoch.Add(x.after)); answer != nil || !errors.Is(err, x.want) {
			t.Errorf("%s: %d bytes, %v; want %v", name, len(answer), err, x.want)
		}
	}
}

// Requests are limited to twenty a second in total, and remembered nonces are rejected.
func TestRate(t *testing.T) {
	a := authority(t)
	ns1, r := identity(t, a, fleet.RoleDirector, "ns1"), NewRespondent("eu", fleet.NewRoots(a))
	eu := &fakeSpeaker{id: identity(t, a, fleet.RoleRegion, "eu")}
	for _, second := range []int{0, 1, 5} {
		for k := range 25 {
			_, token := Question{Region: "eu"}.Sign(ns1)
			_, err := r.Respond(token, eu, epoch.Add(time.Duration(second)*time.Second+time.Duration(k)*time.Millisecond))
			if want := k >= 20; errors.Is(err, ErrTooMany) != want || !want && err != nil {
				t.Fatalf("question %d of second %d: %v", k, second, err)
			}
		}
	}
	nonce := func(i int) (n [nonceSize]byte) { n[0], n[1], n[2] = byte(i), byte(i>>8), 1; return n }
	for i := range 3 * maxSeen {
		if err := r.useNonce(nonce(i), epoch.Add(time.Duration(i)*time.Second)); err != nil {
			t.Fatal(i, err)
		}
		if back := i - maxSeen + 1; back >= 0 && !errors.Is(r.useNonce(nonce(back), epoch), ErrRepeated) {
			t.Fatalf("question %d is forgotten after %d", back, i)
		}
	}
	if len(r.seen)+len(r.seenBefore) > 2*maxSeen {
		t.Errorf("%d questions are remembered", len(r.seen)+len(r.seenBefore))
	}
}

// Replayed, foreign and modified responses are rejected.
func TestInvalidResponsesAreRejected(t *testing.T) {
	a, other := authority(t), authority(t)
	roots := fleet.NewRoots(a)
	ns1 := identity(t, a, fleet.RoleDirector, "ns1")
	answerTo := func(q Question, id *fleet.Identity) []byte {
		state, err := (&fakeSpeaker{id: id, says: "well"}).Account(nil)
		if err != nil {
			t.Fatal(err)
		}
		b, err := q.signResponse(id, state)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	eu := identity(t, a, fleet.RoleRegion, "eu")
	q, _ := Question{Region: "eu"}.Sign(ns1)
	before, _ := Question{Region: "eu"}.Sign(ns1)
	changed := answerTo(q, eu)
	changed[len(changed)-1] ^= 1
	nobody, err := q.signResponse(eu, &wire.State{})
	if err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct {
		answer []byte
		want   error
	}{
		"nothing":               {nil, ErrMalformed},
		"a page":                {bytes.Repeat([]byte("<p>for sale</p>"), 100), ErrMalformed},
		"too much":              {make([]byte, MaxAnswer+1), ErrMalformed},
		"no certificate":        {nobody, ErrMalformed},
		"recorded":              {answerTo(before, eu), fleet.ErrRefused},
		"changed":               {changed, fleet.ErrRefused},
		"another region's":      {answerTo(q, identity(t, a, fleet.RoleRegion, "us")), ErrElsewhere},
		"a director's":          {answerTo(q, identity(t, a, fleet.RoleDirector, "eu")), ErrElsewhere},
		"another fleet's":       {answerTo(q, identity(t, other, fleet.RoleRegion, "eu")), fleet.ErrRefused},
		"cut in the middle":     {changed[:len(changed)/2], ErrMalformed},
		"with something behind": {slices.Concat(answerTo(q, eu), []byte{0x18, 1}), fleet.ErrRefused},
	} {
		if _, _, err := q.Open(x.answer, fleet.NewTokenVerifier(roots), epoch); !errors.Is(err, x.want) {
			t.Errorf("%s: %v, want %v", name, err, x.want)
		}
	}
}

// FuzzHear: checks that arbitrary requests are rejected without panicking.
func FuzzHear(f *testing.F) {
	a := authority(f)
	r, eu := NewRespondent("eu", fleet.NewRoots(a)), &fakeSpeaker{id: identity(f, a, fleet.RoleRegion, "eu")}
	_, token := Question{Region: "eu", Above: &Mark{Agent: "eu/a", Epoch: 1, Version: 2}}.Sign(identity(f, authority(f), fleet.RoleDirector, "ns1"))
	f.Add(token)
	f.Add("a.b.c")
	f.Fuzz(func(t *testing.T, token string) {
		if answer, err := r.Respond(token, eu, epoch); err == nil || answer != nil {
			t.Errorf("%q is answered", token)
		}
	})
}

// FuzzOpen: checks that only the genuine response is accepted.
func FuzzOpen(f *testing.F) {
	a := authority(f)
	roots := fleet.NewRoots(a)
	eu := &fakeSpeaker{id: identity(f, a, fleet.RoleRegion, "eu"), says: "well"}
	ns1 := identity(f, a, fleet.RoleDirector, "ns1")
	_, token := Question{Region: "eu"}.Sign(ns1)
	recorded, err := NewRespondent("eu", roots).Respond(token, eu, epoch)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(recorded)
	f.Add(recorded[:70])
	q, _ := Question{Region: "eu"}.Sign(ns1)
	signer := fleet.NewTokenVerifier(roots)
	f.Fuzz(func(t *testing.T, answer []byte) {
		if _, _, err := q.Open(answer, signer, epoch); err == nil {
			t.Errorf("accepted %x", answer)
		}
	})
}
