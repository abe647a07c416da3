package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

func expectFailure(t *testing.T, wantCode int, want, args string) {
	t.Helper()
	if code, _, errs := rhumb(t, strings.Fields(args)...); code != wantCode || !strings.Contains(errs, want) {
		t.Errorf("rhumb %s: exit %d, %s\nwant exit %d, %s", args, code, errs, wantCode, want)
	}
}

func TestGatewayIsRestored(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "first")
	expectFailure(t, exitUsage, "has no keys, routes or usage", "backup saved.zip")
	backend, alice, bob := chatBackend(t), createKey(t, "alice"), createKey(t, "bob")
	s, stop := startServe(t, "--backend", backend)
	mustRun(t, "applied", "routes", "set", "chat", "m")
	chatStatus(t, http.DefaultClient, s.URL, alice)
	stop()
	mustRun(t, "holds secrets", "backup", "saved.zip")
	if info, err := os.Stat("saved.zip"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the backup is not private: %v, %v", info, err)
	}

	mustRun(t, "revoked bob", "keys", "revoke", "bob")
	mustRun(t, "kept", "restore", "saved.zip")
	s, stop = startServe(t, "--backend", backend)
	if status := modelStatus(t, s.URL, bob, "m"); status != 401 {
		t.Errorf("a key that was revoked after the backup gets %d", status)
	}
	stop()

	t.Setenv(home.Variable, "second")
	_, stop = startServe(t, "--backend", backend, "--require-keys") // as a new service would
	stop()
	mustRun(t, "restored", "restore", "saved.zip")
	expectOutput(t, "usage --since 2000-01-01", `alice +m +1 +400`)
	s, stop = startServe(t, "--backend", backend)
	if status := modelStatus(t, s.URL, alice, "chat"); status != 200 {
		t.Errorf("the restored key and route give %d", status)
	}
	stop()

	t.Setenv(home.Variable, "third")
	createKey(t, "carol")
	expectFailure(t, exitUsage, "differs from the backup's", "restore saved.zip")
	expectFailure(t, exitUsage, "give a file that", "restore third/policy.changes")
}

func TestOnlyAFleetOfJoinedMachinesAdoptsKeysUnasked(t *testing.T) {
	t.Chdir(t.TempDir())
	const describe = " --zone z.test --model llama --region eu,location=aws/eu-west-1,address=192.0.2.10 --director ns1,address=192.0.2.1"
	t.Setenv(home.Variable, "home")
	expectFailure(t, exitUsage, "found no keys", "init --from-serve"+describe)
	createKey(t, "default")
	for flags, adopts := range map[string]bool{"--deploy join": true, "--deploy join --from-serve=false": false, "--deploy helm": false, "--deploy helm --from-serve": true} {
		dir := t.TempDir()
		mustRun(t, "", strings.Fields("init --dir "+dir+" "+flags+describe)...)
		_, keys, _ := rhumb(t, "keys", "list", "--keys", filepath.Join(dir, "keys", home.KeysName))
		if home.SameContent("home/identity/fleet.pem", filepath.Join(dir, "keys", "fleet.pem")) != adopts || strings.Contains(keys, "default") == adopts {
			t.Errorf("%s: the fleet has\n%s", flags, keys)
		}
		expectFailure(t, exitUsage, "already has a fleet", "init --from-serve --dir "+dir)
	}
}

func TestRestoredFilesLackRevokedKeys(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "home")
	mustRun(t, "", strings.Fields("init --deploy copy --zone z.test --region eu,location=aws/eu-west-1,address=192.0.2.10 --director ns1,address=192.0.2.1")...)
	mustRun(t, "", "keys", "create", "second", "--keys", "fleet/keys/keys.yaml")
	revocation := []changeset.Change{{Kind: changeset.Key, Name: "default", Remove: true}, {Kind: changeset.Key, Name: "second", Remove: true}}
	files := backup.Files{}
	out, err := os.Create("saved.zip")
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{backup.AppendChanges("fleet/keys/"+backup.ChangesName, revocation), files.AddTree(backup.Fleet, "fleet"), files.Write(out), out.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := (home.Context{Source: "join", Admin: []string{"127.0.0.1:0"}}).Save(); err != nil { // nothing can listen there
		t.Fatal(err)
	}
	expectFailure(t, exitFailed, "not restored yet", "restore saved.zip --dir rebuilt")
	mustRun(t, "there are no keys", "keys", "list", "--keys", "rebuilt/machines/eu/keys.yaml")
}
