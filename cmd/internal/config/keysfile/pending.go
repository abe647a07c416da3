package keysfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// This file lets a key be revoked or suspended on a full disk. The withdrawal is then pending: it is the name of an empty
// file beside the keys file, which takes no data block and outlasts a restart. Every reader applies the pending withdrawals,
// so the next writer saves them.

// ErrPending means that a withdrawal holds for all readers of a keys file, but is not in the file yet.
var ErrPending = errors.New("the disk is full")

// The kinds of pending withdrawal.
const (
	revoked  = "revoked"
	disabled = "disabled"
)

// replaceFile is changed only by tests.
var replaceFile = atomicfile.Replace

func pendingPrefix(path string) string {
	if to, err := filepath.EvalSymlinks(path); err == nil {
		path = to
	}
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".pending-")
}

// pendingName includes the key's hash, so that a file which a crash has left does not affect a later key of that ID.
func pendingName(kind string, k *keyring.Key) string {
	return kind + "-" + k.ID + "-" + MarkOfToken(k.Hash)
}

// Pending returns the names of the withdrawals that a keys file lacks.
func Pending(path string) (names []string, err error) {
	if path == "" {
		return nil, nil
	}
	dir, prefix := filepath.Split(pendingPrefix(path))
	entries, err := os.ReadDir(filepath.Clean(dir))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // see hidesNames
		return nil, nil
	}
	for _, entry := range entries {
		if name, isPending := strings.CutPrefix(entry.Name(), prefix); isPending {
			names = append(names, name)
		}
	}
	return names, err
}

// withPending returns the text of a keys file after the named withdrawals.
func withPending(path string, text []byte, names []string) ([]byte, error) {
	if len(names) == 0 {
		return text, nil
	}
	keys, err := parse(path, text)
	if err != nil {
		return nil, err
	}
	changed := map[string]*keyring.Key{}
	for _, k := range keys {
		switch {
		case slices.Contains(names, pendingName(revoked, &k)):
			changed[k.ID] = nil
		case slices.Contains(names, pendingName(disabled, &k)):
			k.SetDisabled(true)
			changed[k.ID] = &k
		}
	}
	if len(changed) == 0 {
		return text, nil
	}
	return (&Version{keys, path, text}).revised(changed)
}

// store replaces a keys file by a text that includes its pending withdrawals. The caller must have locked the directory.
func store(path string, text []byte) error {
	if err := replaceFile(path, text); err != nil {
		return err
	}
	names, err := Pending(path)
	for _, name := range names {
		err = errors.Join(err, os.Remove(pendingPrefix(path)+name))
	}
	return err
}

// leavePending makes an edit of one key pending, if it only withdraws that key and has failed for want of space. It then
// returns [ErrPending], and otherwise failure.
func leavePending(path string, before, after []keyring.Key, index int, failure error) error {
	if !errors.Is(failure, syscall.ENOSPC) && !errors.Is(failure, syscall.EDQUOT) {
		return failure
	}
	suspended := before[index]
	suspended.SetDisabled(true)
	var kind string
	switch {
	case len(after) == len(before)-1:
		kind = revoked
	case len(after) == len(before) && Entry(after[index]) == Entry(suspended):
		kind = disabled
	default:
		return failure
	}
	file := pendingPrefix(path) + pendingName(kind, &suspended)
	if hidesNames(filepath.Dir(file)) {
		return failure
	}
	// On most file systems, a link does not even need a free inode.
	if os.WriteFile(file, nil, 0o600) != nil && os.Link(path, file) != nil {
		return failure
	}
	if atomicfile.SyncDir(filepath.Dir(path)) != nil {
		return failure
	}
	return ErrPending
}

// hidesNames reports whether someone may open the files in dir without being allowed to list them. Such a reader would miss a
// pending withdrawal.
func hidesNames(dir string) bool {
	info, err := os.Stat(dir)
	return err != nil || (info.Mode()&0o111<<2)&^info.Mode() != 0
}

// SavePending writes the pending withdrawals, if there are any, to a keys file.
func SavePending(path string) error {
	if names, err := Pending(path); len(names) == 0 {
		return err
	}
	v, err := Open(path)
	if err != nil || v.text == nil {
		return err
	}
	return v.replace(v.text)
}
