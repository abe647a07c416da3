package backup

import (
	"archive/zip"
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

func TestExtractStaysInItsDirectory(t *testing.T) {
	var text bytes.Buffer
	w := zip.NewWriter(&text)
	for _, name := range []string{"fleet/../../outside", "fleet/keys/inside"} {
		if _, err := w.Create(name); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	r, _ := zip.NewReader(bytes.NewReader(text.Bytes()), int64(text.Len()))
	top := t.TempDir()
	if _, err := Extract(r, Fleet, filepath.Join(top, "a", "b"), func(string) bool { return false }); err != nil {
		t.Fatal(err)
	}
	if entries, _ := os.ReadDir(top); len(entries) != 1 {
		t.Errorf("wrote %v", entries)
	}
	if _, err := os.Stat(filepath.Join(top, "a", "b", "keys", "inside")); err != nil {
		t.Error(err)
	}
}

func TestAnOlderChangeDoesNotReplaceARevocation(t *testing.T) {
	created, revoked := changeset.Change{Kind: "key", Name: "a"}, changeset.Change{Kind: "key", Name: "a", Remove: true, Generation: 1}
	if got := Latest([]changeset.Change{created, revoked, created}); len(got) != 1 || !got[0].Remove {
		t.Errorf("got %+v", got)
	}
}

func FuzzReadChanges(f *testing.F) {
	f.Add([]byte(`{"kind":"key","name":"a","remove":true}` + "\r\n\n" + `{"kind":"key","name":"a"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		all, err := ReadChanges(fstest.MapFS{ChangesName: {Data: text}}, ChangesName)
		if err == nil && len(Latest(all)) != len(all) {
			t.Errorf("a record is listed twice in %+v", all)
		}
	})
}

// In a submodule or a linked worktree, .git is a file.
func TestAddTreeLeavesOutOnlyGit(t *testing.T) {
	for _, git := range []string{".git", ".git/HEAD"} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, fstest.MapFS{git: {}, "init.json": {}, "keys/fleet.key": {}}); err != nil {
			t.Fatal(err)
		}
		files := Files{}
		if err := files.AddTree(Fleet, dir); err != nil {
			t.Fatal(err)
		}
		if got, want := slices.Sorted(maps.Keys(files)), []string{"fleet/init.json", "fleet/keys/fleet.key"}; !slices.Equal(got, want) {
			t.Errorf("with %s: got %q, want %q", git, got, want)
		}
	}
}
