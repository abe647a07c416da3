package compat

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestBackupFormats checks the formats that appeared in 0.4.0: backups, and the records of rotated keys.
func TestBackupFormats(t *testing.T) {
	bin := rhumbtest.Binary(t)
	for _, r := range releasesSince(v040) {
		r.checkFormat(t, "rotation", readRotation)
		r.checkFormat(t, "fleet-backup", readFleetBackup)
		r.checkFormat(t, "gateway-backup", func(t *testing.T, f *facts) { readGatewayBackup(t, f, bin) })
	}
}

func writeBackupFormats(t *testing.T, bin string) {
	rotation := []changeset.Change{{Kind: changeset.Grace, Name: "team"}, {Kind: changeset.Key, Name: "revoked", Remove: true}}
	check(rotation[0].SetRecord(*sample[keyring.Grace]()))
	storeChanges(t, "rotation.json", "rotation.changes", rotation)
	writeFleetBackup(t, rotation)
	writeGatewayBackup(t, bin)
}

func readRotation(t *testing.T, f *facts) {
	loadChanges(t, f, "rotation.json", "rotation.changes", map[string]any{changeset.Grace: new(keyring.Grace)})
}

// writeFleetBackup stores the directory of rhumb init, with the operator's copy of some changes.
func writeFleetBackup(t *testing.T, changes []changeset.Change) {
	dir := t.TempDir()
	must(scaffold.Run(dir, scaffold.Change{
		Zone:      "example.test",
		Deploy:    scaffold.DeployJoin,
		Regions:   []string{"us,location=aws/us-east-1,address=192.0.2.10"},
		Directors: []string{"ns1,region=us", "ns2,address=192.0.2.2"},
	}, written))
	check(backup.AppendChanges(filepath.Join(dir, scaffold.KeysDir, backup.ChangesName), changes))
	files := backup.Files{}
	check(files.AddTree(backup.Fleet, dir))
	var archive bytes.Buffer
	check(files.Write(&archive))
	writeFile("fleet-backup.zip", archive.Bytes())
}

func readFleetBackup(t *testing.T, f *facts) {
	saved, dir := must(backup.Open("fleet-backup.zip")), t.TempDir()
	defer saved.Close()
	must(backup.Extract(saved, backup.Fleet, dir, func(string) bool { return false }))
	addRestored(f, saved, backup.Fleet, dir)
	f.add("fleet", must(scaffold.NewInviter(dir, t.TempDir())).Spec)
	f.add("changes", must(backup.ReadChanges(os.DirFS(filepath.Join(dir, scaffold.KeysDir)), backup.ChangesName)))
}

// addRestored records the copy in dir of each file in a backup's directory. A missing copy is a failure.
func addRestored(f *facts, saved fs.FS, name, dir string) {
	check(fs.WalkDir(must(fs.Sub(saved, name)), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		restored := readFile(filepath.Join(dir, path))
		if e.Name() != "index.json" { // the index of the totals gets the time of the restore
			f.add("restored."+path, restored)
		}
		return nil
	}))
}

// writeGatewayBackup stores the backup of a gateway with a rotated key, a route and usage, and both tokens of the key.
func writeGatewayBackup(t *testing.T, bin string) {
	t.Setenv(home.Variable, t.TempDir())
	writeFile("previous.token", []byte(strings.TrimSpace(run(t, bin, "keys", "create", "rotated", "--tokens-per-day", "5M"))))
	writeFile("rotated.token", []byte(strings.TrimSpace(run(t, bin, "keys", "rotate", "rotated", "--grace", "36500d"))))
	run(t, bin, "routes", "set", "chat", "llama=90", "tuned=10", "--fallback", "small", "--force")
	serveOnce(t, bin, "rotated.token")
	run(t, bin, "backup", "gateway-backup.zip")
}

func readGatewayBackup(t *testing.T, f *facts, bin string) {
	saved, dir := must(backup.Open("gateway-backup.zip")), t.TempDir()
	defer saved.Close()
	t.Setenv(home.Variable, dir)
	run(t, bin, "restore", "gateway-backup.zip")
	addRestored(f, saved, backup.State, dir)
	f.add("keys", listedKeys(dir))
	var routes []struct {
		Name, Fallback string
		Targets        []string
	}
	check(json.Unmarshal([]byte(run(t, bin, "routes", "list", "-o", "json")), &routes))
	f.add("routes", routes)
	for _, tokenFile := range []string{"previous.token", "rotated.token"} {
		f.add(tokenFile+".withoutKey", serveOnce(t, bin, tokenFile))
	}
	f.add("usage.refused", must(filepath.Glob(filepath.Join(dir, "*.refused"))))
}
