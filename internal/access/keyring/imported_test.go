package keyring_test

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestImportedTokens(t *testing.T) {
	imported := func(id, token string) keyring.Key {
		return keyring.Key{ID: id, Hash: sha256.Sum256([]byte(token)), Imported: true}
	}
	const revoked = "rhumb_gone_secret"
	a, twin := imported("a", "sk-a"), imported("twin", "sk-a")
	ring, err := keyring.New(make([]byte, keyring.HashSize), []keyring.Key{a, imported("back", revoked)})
	if err != nil {
		t.Fatal(err)
	}
	shared := ring.With(map[string]*keyring.Key{"twin": &twin})
	for name, c := range map[string]struct {
		ring        *keyring.Ring
		token, want string
	}{
		"the token":         {ring, "sk-a", "a"},
		"another":           {ring, "sk-A", ""},
		"none":              {ring, "", ""},
		"its hash":          {ring, fmt.Sprintf("%x", a.Hash), ""},
		"as a secret":       {ring, "rhumb_a_sk-a", ""},
		"one of Rhumb's":    {ring, revoked, ""},
		"revoked":           {ring.With(map[string]*keyring.Key{"a": nil}), "sk-a", ""},
		"held by two":       {shared, "sk-a", ""},
		"held by one again": {shared.With(map[string]*keyring.Key{"twin": nil}), "sk-a", "a"},
	} {
		got := ""
		if k, ok := c.ring.Check(c.token); ok {
			got = k.ID
		}
		if got != c.want {
			t.Errorf("%s: got the key %q, want %q", name, got, c.want)
		}
	}
	if _, err := keyring.New(make([]byte, keyring.HashSize), []keyring.Key{a, twin}); err == nil {
		t.Error("a file may give two keys one token")
	}
}
