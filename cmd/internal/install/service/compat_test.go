package service

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

// rootMark stands for the machine's root in the fixtures.
const rootMark = "/ROOT"

var releasedFiles = []string{recordFile, serveFile, configDir + "/serve.env"}

// TestWriteFixtures stores the files in /etc/rhumb of a gateway that has become a service.
func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	r := newRig(t)
	r.serve("RHUMB_LOG_LEVEL=warn")
	r.flags.Hosts, r.flags.IsOpen = []string{"llm.example"}, true
	r.mustInstall(ServeUnit)
	for _, file := range releasedFiles {
		text, err := os.ReadFile(r.path(file))
		r.must(err)
		r.must(os.WriteFile(filepath.Join(*fixtureDir, filepath.Base(file)), []byte(strings.ReplaceAll(string(text), r.Root, rootMark)), 0o600))
	}
}

func TestReleasedServicesLoadAndUninstall(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		r := newRig(t)
		owner := Owner{UID: os.Geteuid(), GID: os.Getegid()}
		if owner.UID == 0 {
			owner = Owner{UID: 1234, GID: 5678}
		}
		for _, file := range releasedFiles {
			stored, err := os.ReadFile(filepath.Join("testdata/released", release.Name(), filepath.Base(file)))
			r.must(err)
			text := regexp.MustCompile(`"uid": \d+,\s+"gid": \d+`).ReplaceAllString(string(stored), fmt.Sprintf(`"uid": %d, "gid": %d`, owner.UID, owner.GID))
			r.put(file, strings.ReplaceAll(text, rootMark, r.Root))
		}
		r.put(state+"/keys.yaml", "the keys")
		r.put(unitDir+"/rhumb-serve.service", "the unit")
		r.must(os.Symlink(r.StateDir, r.path(ownState)))
		r.active[ServeUnit], r.enabled[ServeUnit] = true, true

		cfg, err := (&installation{Machine: r.Machine, unit: ServeUnit, from: r.StateDir}).load()
		r.must(err)
		if cfg.Log.Level != "warn" || !slices.Equal(cfg.Agent.Backends, []string{"http://127.0.0.1:8000"}) {
			t.Errorf("%s: the level is %s, and the backends are %q", release.Name(), cfg.Log.Level, cfg.Agent.Backends)
		}
		_, err = r.Uninstall(t.Context())
		r.must(err)
		r.expectFiles(map[string]string{ownState + "/keys.yaml": "the keys", state + "/keys.yaml": "", unitDir + "/rhumb-serve.service": ""})
		r.expectOwner(ownState+"/keys.yaml", owner)
	}
}
