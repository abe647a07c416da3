package keysfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReleasedPendingWithdrawalsHold(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		file, err := Open(filepath.Join("testdata/released", release.Name(), "keys.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "copy.yaml")
		write(t, path, string(file.Copy(nil)), 0o600)
		copied, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range []*Version{file, copied} {
			if keys := v.Keys; len(keys) != 2 || keys[0].ID != "disabled" || !keys[0].Disabled || keys[1].Disabled || !v.Used()[MarkOfID("revoked")] {
				t.Errorf("%s: got %+v", release.Name(), v)
			}
		}
	}
}
