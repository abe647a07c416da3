package gateway_test

import (
	"slices"
	"strings"
	"testing"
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
