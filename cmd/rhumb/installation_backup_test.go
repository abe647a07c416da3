package main

import (
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// expectAllListed fails on a stored file that [home.Installation.Files] does not list.
func (i *testInstallation) expectAllListed() {
	found := home.Find(home.Selection{})
	if found.Kind == home.Fleet {
		found = home.InFleet(scaffold.Dir(absolute(home.DefaultFleetDir)))
	}
	listed := []string{absolute("gateway.yaml")}
	for _, f := range found.Files() {
		parts, err := f.Parts()
		i.must(err)
		matches, err := filepath.Glob(f.Path)
		i.must(err)
		listed = slices.Concat(listed, matches, slices.Collect(maps.Values(parts)))
	}
	for file := range i.storedFiles() {
		if !slices.Contains(listed, absolute(file)) && !strings.HasPrefix(file, home.DefaultFleetDir+"/") {
			i.t.Errorf("%s is stored, but a backup would not know it; add it to cmd/internal/install/home/files.go", file)
		}
	}
}

// loseAll stops the daemon, and deletes everything but the backups.
func (i *testInstallation) loseAll() {
	i.halt()
	for _, dir := range []string{"state", "etc", "log", home.DefaultFleetDir} {
		i.remove(dir)
	}
}

// rebuild restores saved.zip on an empty machine.
func (i *testInstallation) rebuild() {
	i.loseAll()
	i.provision()
	if i.isFleet() {
		i.joinBy("restore saved.zip")
	} else if r := i.do("restore saved.zip"); strings.Contains(r.stderr, "warning") {
		i.t.Errorf("the restore is incomplete: %v", r)
	}
}

// expectWhole starts the daemon, and checks that it has the keys, counts, route and usage of install.
func (i *testInstallation) expectWhole() {
	i.t.Helper()
	i.launch()
	i.expectText(i.do("usage --by key -o csv").stdout, "spent,1,")
	i.expectText(i.do("routes list").stdout, "chat")
	i.expectStatus(i.token, http.StatusOK)
	i.expectStatus("stranger", http.StatusUnauthorized)
	i.expectStatus(i.spent, http.StatusTooManyRequests)
}

func (i *testInstallation) expectText(got, want string) {
	i.t.Helper()
	if !strings.Contains(got, want) {
		i.t.Errorf("%q is missing from:\n%s", want, got)
	}
}

func TestRestoreWithoutTheFormerDirectories(t *testing.T) {
	withInstallation(t, "agent", standaloneAgent, func(i *testInstallation) {
		i.halt()
		i.mustFail("serve --config absent.yaml") // must not hide the agent
		i.do("backup saved.zip")
		i.loseAll()
		i.expectText(i.do("restore saved.zip").stderr, "team.yaml is now "+absolute("state/keys.yaml"))
		i.kind = defaultServe
		i.expectWhole()
	})
}

func TestRestoredGatewayIsClosedWithoutItsFlag(t *testing.T) {
	withInstallation(t, "serve", serveWithKeys, func(i *testInstallation) {
		i.halt()
		i.do("backup saved.zip")
		i.rebuild()
		i.kind = defaultServe
		i.expectWhole()
	})
}

func TestMissingKeysAreReported(t *testing.T) {
	withInstallation(t, "serve", serveWithKeys, func(i *testInstallation) {
		i.halt()
		i.remove("etc")
		i.expectText(i.do("backup saved.zip").stderr, ownKeysFile+" does not exist")
		i.loseAll()
		i.mustFail("restore saved.zip")
	})
}

func TestDamageFailsBackupAndRestore(t *testing.T) {
	for kind, files := range map[installationKind][]string{
		serveWithKeys: {ownKeysFile, "etc/pepper", "state/policy.changes", "state/identity/operator.key"},
		joinedMachine: {"fleet/keys/keys.yaml", "fleet/keys/pepper", "fleet/keys/fleet.key", "fleet/init.json"},
	} {
		withInstallation(t, kind.name, kind, func(i *testInstallation) {
			if !i.isFleet() {
				i.halt()
			}
			i.do("backup saved.zip")
			for _, file := range files {
				writeText(i.t, file, "[damaged")
				for _, line := range []string{"backup saved.zip", "restore saved.zip"} {
					if r := i.run(i.first(), line); r.code == exitOK || !strings.Contains(r.stderr, file) {
						i.t.Errorf("rhumb %s with a damaged %s: %v", line, file, r)
					}
				}
				i.remove(file)
				i.do("restore saved.zip")
			}
		})
	}
}

func TestAgentGrowsAndIsRebuiltByName(t *testing.T) {
	withInstallation(t, "agent", standaloneAgent, func(i *testInstallation) {
		i.halt()
		i.found()
		i.kind.command = "run state/member"
		i.expectWhole()
		i.do("backup saved.zip")
		i.expectText(i.do("restore saved.zip").stderr, "usage was not restored")

		i.do("init" + i.machines[1].initFlags())
		i.halt()
		i.expectText(i.run(i.first(), "backup saved.zip").stderr, "saved.zip was not replaced")
		i.remove("state")
		other := i.run(i.first(), "restore saved.zip eu --expires 1s --advertise 192.0.2.10")
		i.expectText(other.stderr, "run rhumb restore FILE us on it")
		if !home.IsAbsent("state/member") {
			i.t.Error("one machine has got the usage of another")
		}
		i.joinBy("restore saved.zip us")
		i.expectText(i.do("usage --by key -o csv state/member/usage.jsonl").stdout, "spent,1,")
	})
}
