package gateway_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/tenants/issuertest"
)

// A shared index would send a tenant to the pod that has another's copy, which it cannot use.
func TestPromptHashesAreTheTenantsOwn(t *testing.T) {
	e := tenantEngines(t)
	blocksOf := func(key string) []uint64 {
		e.served(key, "POST /v1/completions", `{"model":"v1","prompt":"`+strings.Repeat("word ", 500)+`"}`)
		return e.reqs[len(e.reqs)-1].Blocks
	}
	first := blocksOf("any")
	if again, other := blocksOf("any"), blocksOf("high"); len(first) == 0 || !slices.Equal(first, again) || other[0] == first[0] {
		t.Errorf("one key's hashes are %x and %x, and another's %x", first, again, other)
	}
	e.policy.ShareCaches = true
	e.gateway.SetPolicy(e.policy)
	if own, other := blocksOf("any"), blocksOf("high"); !slices.Equal(own, other) {
		t.Errorf("with shared caches, two keys' hashes are %x and %x", own, other)
	}
}

// imageOf returns the name under which the engine gets a key's image.
func (e *engines) imageOf(key string) string {
	e.t.Helper()
	e.served(key, "POST /v1/chat/completions", `{"model":"v1","messages":[{"content":[{"uuid":"page-1"}]}]}`)
	_, rest, _ := strings.Cut(e.last, `"uuid":"`)
	name, _, _ := strings.Cut(rest, `"`)
	return name
}

func TestImageNamesAreTheTenantsOwnEvenInSharedCaches(t *testing.T) {
	for _, share := range []bool{false, true} {
		e := newEngines(t, gateway.Policy{ShareCaches: share}, keyring.Key{ID: "a"}, keyring.Key{ID: "b"})
		first, other := e.imageOf("a"), e.imageOf("b")
		e.restart()
		if again := e.imageOf("a"); first != again || first == other {
			t.Errorf("share_caches: %v; one key's image is %q and %q, and another's %q", share, first, again, other)
		}
	}
}

func TestUsersOfAnIdentityProviderAreSeparateTenants(t *testing.T) {
	login := issuertest.New(t)
	tokens := issuer.New(issuer.Options{})
	tokens.Set([]issuer.Issuer{{Name: "corp", URL: login.URL, Audience: issuertest.Audience}}, "")
	e := newEngines(t, gateway.Policy{Tokens: tokens, HasIssuers: true}, keyring.Key{ID: "only"})
	var salts, images []string
	for _, user := range []string{"ana", "bob", "ana"} {
		e.tokens[user] = login.Token(map[string]any{"sub": user})
		images = append(images, e.imageOf(user))
		salts = append(salts, e.reqs[len(e.reqs)-1].CacheSalt)
	}
	for _, got := range [][]string{salts, images} {
		if got[0] == "" || got[0] == got[1] || got[0] != got[2] {
			t.Errorf("ana, bob and ana again got %q", got)
		}
	}
}

func TestSaltBeginsWithTheSecondTenant(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "a"})
	image := e.imageOf("a")
	if salt := e.reqs[0].CacheSalt; salt != "" {
		t.Errorf("the only tenant has the salt %q", salt)
	}
	// The caches still hold the prompts of a tenant that has been replaced.
	for _, keys := range [][]keyring.Key{{{ID: "b"}}, {{ID: "b"}, {ID: "a"}}, {{ID: "a"}}} {
		var tokens []string
		e.policy.Keys, tokens = ring(t, keys...)
		e.tokens[keys[0].ID] = tokens[0]
		e.gateway.SetPolicy(e.policy)
		if own := e.imageOf(keys[0].ID); e.reqs[len(e.reqs)-1].CacheSalt == "" || (own == image) != (keys[0].ID == "a") {
			t.Errorf("with the keys %v, the salt is %q and the image %q", keys, e.reqs[len(e.reqs)-1].CacheSalt, own)
		}
	}
}
