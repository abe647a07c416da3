package keyring

import (
	"bytes"
	"testing"
	"time"
)

func ringOf(t *testing.T, pepper byte, keys ...Key) *Ring {
	t.Helper()
	r, err := New(bytes.Repeat([]byte{pepper}, HashSize), keys)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestDigest(t *testing.T) {
	a, b := Key{ID: "a", Hash: [HashSize]byte{1}}, Key{ID: "b", Hash: [HashSize]byte{2}}
	expiring := b
	expiring.Expires = time.Unix(1e9, 0).UTC()
	want := ringOf(t, 1, a, b).Digest()
	if ringOf(t, 1, b, a).Digest() != want {
		t.Error("the digest depends on the order of the keys")
	}
	for name, r := range map[string]*Ring{"pepper": ringOf(t, 2, a, b), "keys": ringOf(t, 1, a), "expiry": ringOf(t, 1, a, expiring), "mode": nil} {
		if r.Digest() == want {
			t.Errorf("the digest does not depend on the %s", name)
		}
	}
}

func TestRateOfKeysOutsideTheRing(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := NewLimiter(ringOf(t, 1), nil)
	if _, ok := l.Admit(&Key{ID: "corp:alice", Rate: 1}, now); !ok {
		t.Error("the first request was refused")
	}
	l = NewLimiter(ringOf(t, 1), l)
	if wait, ok := l.Admit(&Key{ID: "corp:alice", Rate: 1}, now); ok || wait != time.Second {
		t.Errorf("after a reload, the second request got %v, %v; want to wait 1s", wait, ok)
	}
	if _, ok := l.Admit(&Key{ID: "corp:bob", Rate: 1}, now); !ok {
		t.Error("another subject was refused")
	}
}
