package changefile

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

// TestWriteFixtures revokes one key and disables another on a full disk.
func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	r := rig{t, File{Dir: *fixtureDir}}
	for _, id := range []string{"revoked", "disabled", "active"} {
		r.must(r.set(changeset.Key, id, key(id)))
	}
	r.fillDisk()
	r.must(r.set(changeset.Key, "revoked", nil))
	r.must(r.setDisabled("disabled", true))
}

func rigFrom(t *testing.T, dir string) rig {
	r := newRig(t)
	r.must(os.CopyFS(r.Dir, os.DirFS(dir)))
	return r
}

func TestReleasedPendingWithdrawalsAreImported(t *testing.T) {
	own, _ := filepath.Glob("testdata/released/*")
	besideKeys, _ := filepath.Glob("../../config/keysfile/testdata/released/*")
	if len(besideKeys) == 0 {
		t.Fatal("the fixtures are missing")
	}
	for _, dir := range append(own, besideKeys...) {
		r := rigFrom(t, dir)
		const want = "revoked=refused disabled=disabled active=active"
		if r.expectKeys(want); !r.read().Pending {
			t.Errorf("%s: nothing is pending", dir)
		}
		_, err := r.Settle(time.Now())
		r.must(err)
		markers, _ := filepath.Glob(filepath.Join(r.Dir, ".*.pending-*"))
		for _, file := range markers { // a backup lacks them
			r.must(os.Remove(file))
		}
		r.expectKeys(want)
		r.must(r.setDisabled("disabled", false))
		r.expectKeys("disabled=active")
	}
}

// The fixture is the state directory and the fleet's operator after these commands of release 0.9.0, with rhumb serve running:
//
//	keys create kept, leaked and suspended; routes set old and chat; teams set lab; init --deploy join;
//	keys revoke leaked; keys disable suspended; keys create new; keys rotate new; routes remove old
const growthFixture = "testdata/growth"

func TestImportOfRoutesIsIdempotent(t *testing.T) {
	r := rigFrom(t, growthFixture)
	r.must(os.Remove(r.path(growthName)))
	old, err := os.ReadFile(r.Routes)
	r.must(err)
	before := r.read().Set.InForce(changeset.Route, "chat")
	if exists(r.Path()) || !strings.Contains(string(before.Record), "llama") {
		t.Fatalf("a reader has written, or got %+v", before)
	}
	first, err := r.Settle(time.Now())
	r.must(err)
	second, err := r.Settle(time.Now())
	r.must(err)
	if after := second.saved.InForce(changeset.Route, "chat"); !first.Equal(second) || second.saved.Len() != 2 || string(after.Record) != string(before.Record) {
		t.Errorf("got %+v", second.InForce())
	}
	r.must(r.set(changeset.Route, "chat", nil))
	if now, err := os.ReadFile(r.Routes); err != nil || string(now) != string(old) || !r.read().Set.InForce(changeset.Route, "chat").Remove {
		t.Errorf("the old file has changed, or has brought the route back: %v", err)
	}
}

func TestGrowthInProgressContinues(t *testing.T) {
	fleetKeys := scaffold.Keys(growthFixture + "/fleet")
	expect := func(r rig, file File, removed string) {
		t.Helper()
		batch, err := file.Bequest(time.Now())
		r.must(err)
		promised, err := rigFrom(t, growthFixture).Bequest(time.Now())
		r.must(err)
		batch.Changes = append(batch.Changes, promised.Changes...) // as if a member had them already; both have the same signer
		set := r.verify(batch, fleetKeys.FleetCert())
		for _, ref := range []string{"key/leaked", "key/suspended", "key/new", "key/kept", "route/old", "route/chat"} {
			kind, name, _ := strings.Cut(ref, "/")
			if c := set.InForce(kind, name); c.Remove != strings.Contains(removed, ref) || len(set.Current(kind, name)) > 1 {
				t.Errorf("%s: got %+v", ref, c)
			}
		}
	}
	r := rigFrom(t, growthFixture)
	r.expectKeys("kept=active leaked=refused suspended=disabled new=active")
	if !r.IsOf(fleetKeys) {
		t.Error("the gateway does not know its fleet")
	}
	expect(r, r.File, "key/leaked route/old")

	// Changes that the earlier release could not sign.
	file, err := keysfile.Open(r.Keys)
	r.must(errors.Join(err, os.WriteFile(r.Routes, []byte("[]"), 0o600)))
	r.must(os.WriteFile(r.Keys, file.Copy(map[string]*keyring.Key{"new": nil, "kept": nil}), 0o600))
	r.expectKeys("new=refused kept=refused")
	if _, err := r.Bequest(time.Now()); err == nil {
		t.Error("a member would start without two revocations")
	}
	r.File = r.WithOperatorOf(fleetKeys, time.Now())
	r.must(r.set(changeset.Key, "suspended", nil))
	expect(r, r.File, "key/leaked key/suspended key/new key/kept route/old route/chat")
}
