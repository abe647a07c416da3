package compat

import (
	"crypto/sha256"
	"path/filepath"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// importedToken is the token of the key "imported" in input/access.yaml.
const importedToken = "sk-imported-sample"

// TestAccessFormats checks access files, keys with imported hashes, and the totals of users.
func TestAccessFormats(t *testing.T) {
	bin := rhumbtest.Binary(t)
	for _, r := range releasesSince(v070) {
		r.checkFormat(t, "access-files", readAccessFiles)
		r.checkFormat(t, "gateway-imports", func(t *testing.T, f *facts) { readGatewayImports(t, f, bin) })
		r.checkFormat(t, "fleet-imports", readFleetImports)
		r.checkFormat(t, "user-totals", readUserTotals)
	}
}

func writeAccessFormats(t *testing.T, bin string) {
	writeGatewayImports(t, bin)
	writeFleetImports(t)
	writeUserTotals(t)
}

// writeGatewayImports applies an access file and exports the result. It then revokes one imported key, and stores the state directory.
func writeGatewayImports(t *testing.T, bin string) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	run(t, bin, "apply", "--force", "../input/access.yaml")
	writeFile("exported.yaml", []byte(run(t, bin, "export")))
	run(t, bin, "keys", "revoke", "revoked")
	writeFile("imported.token", []byte(importedToken))
	packTree(dir, "imports.tree")
}

func snapshotOf(t *testing.T, stateDir string) *access.Snapshot {
	gateway := home.ServeIn(stateDir)
	store := fleetstore.Store{Lone: &fleetstore.Lone{File: gateway.Store()}, KeysFile: gateway.Keys}
	return must(store.Snapshot(t.Context()))
}

// listedKeys returns the keys in a state directory's keys file, which only releases up to 0.9.0 have.
func listedKeys(stateDir string) []keyring.Key {
	return must(keysfile.Open(filepath.Join(stateDir, home.KeysName))).Keys
}

func planAccess(name string, store *access.Snapshot) *accessfile.Plan {
	file := must(accessfile.Parse(name, readFile(name)))
	return must(file.Plan(store, true))
}

func readAccessFiles(t *testing.T, f *facts) {
	for _, name := range []string{"access.yaml", "exported.yaml"} {
		for _, edit := range planAccess(name, snapshotOf(t, t.TempDir())).Edits {
			f.add(name+"."+edit.Kind+"."+edit.Name, edit.Record)
		}
	}
}

func readGatewayImports(t *testing.T, f *facts, bin string) {
	dir := unpackTree(t, "imports.tree")
	t.Setenv(home.Variable, dir)
	store := snapshotOf(t, dir)
	plan := planAccess("access.yaml", store)
	f.add("keys", listedKeys(dir))
	f.add("marks", store.Used)
	f.add("reapplied.edits", plan.Edits)
	f.add("reapplied.revoked", plan.Revoked)
	f.add("withoutKey", serveOnce(t, bin, "imported.token"))
}

func writeFleetImports(t *testing.T) {
	key := keyring.Key{ID: "imported", Hash: sha256.Sum256([]byte(importedToken)), Imported: true}
	changes := []changeset.Change{
		{Kind: changeset.Key, Name: key.ID},
		{Kind: changeset.TokenKind, Name: keysfile.MarkOfToken(key.Hash), Record: []byte("{}")},
	}
	check(changes[0].SetRecord(key))
	storeChanges(t, "imports.json", "imports.changes", changes)
}

func readFleetImports(t *testing.T, f *facts) {
	var key keyring.Key
	loadChanges(t, f, "imports.json", "imports.changes", map[string]any{changeset.Key: &key, changeset.TokenKind: new(struct{})})
	f.add("mark", keysfile.MarkOfToken(key.Hash))
}

// writeUserTotals stores one key's usage by two named users, by the users beyond the key's bound, and without a user.
func writeUserTotals(t *testing.T) {
	dir := t.TempDir()
	store := recoverAgentTotals(dir, clock)
	store.Begin("eu/a")
	for i, user := range []string{"alice@example.test", "Zoë", usage.OtherUsers, ""} {
		store.Add(&usage.Record{
			Time:    written,
			Key:     "webui",
			Team:    "research",
			User:    user,
			Model:   "llama",
			Region:  "eu",
			Pod:     "p",
			Outcome: usage.Served,
			Tokens:  usage.Tokens{Input: 100 << i, Cached: 20, Output: 7},
			Cost:    budget.Unit << i,
		})
	}
	check(store.Finish())
	storeTotals(store, dir, "user-totals")
}

func readUserTotals(t *testing.T, f *facts) {
	query := usage.Query{Since: "2024-01-01", Until: "2024-01-01", By: []string{"key", "user", "model"}}
	for name, store := range loadTotals(t, "user-totals") {
		report := must(store.Report(query))
		f.add(name+".rows", report.Rows)
		f.add(name+".warnings", len(report.Warnings))
		check(store.Close())
	}
}
