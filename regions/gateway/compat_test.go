package gateway

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

// releasedSealer returns the sealer of a gateway with a fixed pepper, and the owner of one key's responses.
func releasedSealer(t *testing.T) (sealer *idSealer, owner string) {
	keys, err := keyring.New(slices.Repeat([]byte{7}, 32), nil)
	if err != nil {
		t.Fatal(err)
	}
	var g Gateway
	g.SetPolicy(Policy{Keys: keys})
	policy := g.policy.Load()
	return policy.responses, policy.owner(&requestState{key: &keyring.Key{ID: "key"}})
}

func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	sealer, owner := releasedSealer(t)
	id := sealer.Seal(owner, "resp_engine", modelHintOf("llama"))
	if err := os.WriteFile(filepath.Join(*fixtureDir, "response.id"), []byte(id), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestReleasedResponseIDsOpen(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	sealer, owner := releasedSealer(t)
	for _, release := range releases {
		id, err := os.ReadFile(filepath.Join("testdata/released", release.Name(), "response.id"))
		if err != nil {
			t.Fatal(err)
		}
		engineID, model, ok := sealer.Open(owner, string(id))
		if !ok || engineID != "resp_engine" || model != modelHintOf("llama") {
			t.Errorf("%s: Open = %q, %d, %t; want resp_engine and the hint of llama", release.Name(), engineID, model, ok)
		}
	}
}
