package keysfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// On a full disk, a withdrawal is pending: it is the name of an empty file beside the one that lacks it. Up to release 0.9.0,
// that was the keys file, so its readers apply such withdrawals.

// PendingPrefix returns how the paths of a file's pending withdrawals begin.
func PendingPrefix(path string) string {
	if to, err := filepath.EvalSymlinks(path); err == nil {
		path = to
	}
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".pending-")
}

// Pending returns the names of the withdrawals that a file lacks.
func Pending(path string) (names []string, err error) {
	if path == "" {
		return nil, nil
	}
	dir, prefix := filepath.Split(PendingPrefix(path))
	entries, err := os.ReadDir(filepath.Clean(dir))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // writers leave none where names are hidden
		return nil, nil
	}
	for _, entry := range entries {
		if name, isPending := strings.CutPrefix(entry.Name(), prefix); isPending {
			names = append(names, name)
		}
	}
	return names, err
}

// withdraw applies the named withdrawals. A name includes the key's hash, so that it does not affect a later key of that ID.
func (v *Version) withdraw(names []string) {
	if len(names) == 0 {
		return
	}
	v.Withdrawn = map[string]*keyring.Key{}
	var kept []keyring.Key
	for _, k := range v.Keys {
		switch suffix := "-" + k.ID + "-" + MarkOfToken(k.Hash); {
		case slices.Contains(names, "revoked"+suffix):
			v.Withdrawn[k.ID] = nil
			continue
		case slices.Contains(names, "disabled"+suffix):
			k.SetDisabled(true)
			v.Withdrawn[k.ID] = &k
		}
		kept = append(kept, k)
	}
	v.listed, v.Keys = v.Keys, kept
}
