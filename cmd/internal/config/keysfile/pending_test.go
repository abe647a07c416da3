package keysfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

func TestKeysAreWithdrawnOnAFullDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	for i, id := range []string{"leaked", "doubtful", "other"} {
		if err := Append(path, keyring.Key{ID: id, Hash: [keyring.HashSize]byte{byte(i + 1)}}); err != nil {
			t.Fatal(err)
		}
	}
	setDisabled := func(disabled bool) error {
		return Update(path, "doubtful", func(k *keyring.Key) error {
			k.SetDisabled(disabled)
			return nil
		})
	}
	expect := func(isDisabled bool, pending int) {
		t.Helper()
		v, err := Open(path)
		if err != nil || len(v.Keys) != 2 || v.Keys[0].Disabled != isDisabled || v.Keys[1].Disabled || !v.Used()[MarkOfID("leaked")] {
			t.Fatalf("got %+v, %v", v, err)
		}
		if names, err := Pending(path); err != nil || len(names) != pending {
			t.Fatalf("pending: %v, %v", names, err)
		}
	}

	t.Cleanup(func() { replaceFile = atomicfile.Replace })
	replaceFile = func(string, []byte) error { return syscall.ENOSPC }
	for _, err := range []error{Remove(path, "leaked"), setDisabled(true)} {
		if !errors.Is(err, ErrPending) {
			t.Fatalf("a withdrawal: %v", err)
		}
	}
	for _, err := range []error{setDisabled(false), SavePending(path), Append(path, keyring.Key{ID: "new", Hash: [keyring.HashSize]byte{9}})} {
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("another change: %v", err)
		}
	}
	expect(true, 2)

	replaceFile = atomicfile.Replace
	if err := SavePending(path); err != nil {
		t.Fatal(err)
	}
	expect(true, 0)
	if text, err := os.ReadFile(path); err != nil || strings.Contains(string(text), "leaked") {
		t.Errorf("the saved file: %v\n%s", err, text)
	}
	if err := setDisabled(false); err != nil {
		t.Fatal(err)
	}
	expect(false, 0)
}

func TestWithdrawalIsNotLeftWhereAReaderWouldMissIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	if err := errors.Join(Append(path, keyring.Key{ID: "leaked", Hash: [keyring.HashSize]byte{1}}), os.Chmod(filepath.Dir(path), 0o710)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { replaceFile = atomicfile.Replace })
	replaceFile = func(string, []byte) error { return syscall.ENOSPC }
	if err := Remove(path, "leaked"); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("in a directory that the group cannot list: %v", err)
	}
}
