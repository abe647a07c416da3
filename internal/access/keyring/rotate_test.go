package keyring_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestPreviousSecretExpiresWithItsGrace(t *testing.T) {
	pepper, until := make([]byte, keyring.HashSize), time.Unix(1000, 0)
	for _, expires := range []time.Time{{}, until.Add(time.Hour), until.Add(-time.Hour)} {
		oldToken, k, _ := keyring.Make(pepper, keyring.Key{ID: "team", Expires: expires})
		k.Previous, k.Unpeppered = k.SecretUntil(until), true
		newToken, k, _ := keyring.Make(nil, k)
		ring, err := keyring.New(pepper, []keyring.Key{k})
		if err != nil {
			t.Fatal(err)
		}
		want := until
		if !expires.IsZero() && expires.Before(until) {
			want = expires
		}
		if old, ok := ring.Check(oldToken); !ok || old.ID != "team" || !old.Expires.Equal(want) {
			t.Errorf("the previous token is accepted: %t, as %+v", ok, old)
		}
		if current, ok := ring.Check(newToken); !ok || !current.Expires.Equal(expires) {
			t.Errorf("the new token is accepted: %t, as %+v", ok, current)
		}
		if _, ok := ring.Check(newToken + "x"); ok || k.WithHash([keyring.HashSize]byte{}) != nil {
			t.Error("another secret is accepted")
		}
	}
}
