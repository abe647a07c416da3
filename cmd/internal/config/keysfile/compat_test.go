package keysfile

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

// TestWriteFixtures revokes one key and disables another on a full disk.
func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	path := filepath.Join(*fixtureDir, "keys.yaml")
	for i, id := range []string{"revoked", "disabled", "active"} {
		if err := Append(path, keyring.Key{ID: id, Hash: [keyring.HashSize]byte{byte(i + 1)}}); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { replaceFile = atomicfile.Replace })
	replaceFile = func(string, []byte) error { return syscall.ENOSPC }
	disable := func(k *keyring.Key) error {
		k.SetDisabled(true)
		return nil
	}
	for _, err := range []error{Remove(path, "revoked"), Update(path, "disabled", disable)} {
		if !errors.Is(err, ErrPending) {
			t.Fatal(err)
		}
	}
}

func TestReleasedPendingWithdrawalsHold(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata/released", release.Name()))); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, "keys.yaml")
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, pending := range []int{2, 0} {
			keys, err := Load(path)
			if err != nil || len(keys) != 2 || keys[0].ID != "disabled" || !keys[0].Disabled || keys[1].Disabled {
				t.Errorf("%s: got %+v, %v", release.Name(), keys, err)
			}
			names, err := Pending(path)
			if err = errors.Join(err, SavePending(path)); err != nil || len(names) != pending {
				t.Errorf("%s: pending are %q, want %d: %v", release.Name(), names, pending, err)
			}
		}
	}
}
