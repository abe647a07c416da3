package gateway

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestReplacedTokenIsNotCalledAnExpiredKey(t *testing.T) {
	now, pepper := time.Unix(1000, 0), make([]byte, keyring.HashSize)
	token, key, err := keyring.Make(pepper, keyring.Key{ID: "alice", Expires: now.Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	key.Previous = keyring.Secret{Hash: key.Hash, Until: now}
	key.Hash = keyring.Hash(pepper, "new")
	ring, err := keyring.New(pepper, []keyring.Key{key})
	if err != nil {
		t.Fatal(err)
	}
	for after, want := range map[time.Duration]string{time.Minute: "was rotated", 2 * time.Hour: "expired at"} {
		if _, err := (&accessPolicy{keys: ring}).check(t.Context(), token, now.Add(after)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("after %v: got %v, want %q", after, err, want)
		}
	}
}
