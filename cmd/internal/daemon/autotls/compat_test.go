package autotls

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

// TestWriteFixtures stores a certificate that is issued at the start of virtual time.
func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	withRig(t, func(r *rig) {
		r.opts.StateFile = filepath.Join(*fixtureDir, "acme.json")
		r.start()
		r.expect(time.Hour, 1, 0)
	})
}

func TestReleasedStateIsServedAndRenewed(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		stored, err := os.ReadFile(filepath.Join("testdata/released", release.Name(), "acme.json"))
		if err != nil {
			t.Fatal(err)
		}
		withRig(t, func(r *rig) {
			if err := os.WriteFile(r.opts.StateFile, stored, 0o600); err != nil {
				r.t.Fatal(err)
			}
			loaded, err := loadState(r.opts.StateFile)
			if err != nil {
				r.t.Fatal(err)
			}
			r.start()
			if leaf := r.expect(day, 0, 0); leaf == nil || !slices.Equal(leaf.DNSNames, r.opts.Names.Hosts) {
				r.t.Fatalf("%s: the stored certificate is not served", release.Name())
			}
			r.expect(80*day, 1, 0)
			if !r.accounts[loaded.AccountKey] {
				r.t.Errorf("%s: the renewal used another account", release.Name())
			}
		})
	}
}
