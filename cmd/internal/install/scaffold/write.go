package scaffold

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// pendingSuffix marks the new version of a file that the user has edited.
const pendingSuffix = ".new"

// write stores rendered files without losing the user's edits, and returns their hashes. previous holds
// the hashes that the last run returned.
func (r *Result) write(dir string, files map[string][]byte, previous map[string]string) (map[string]string, error) {
	hashes := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(dir, name)
		hashes[name] = hash(files[name])
		current, err := hashFile(path)
		if err != nil {
			return nil, err
		}
		pending, err := hashFile(path + pendingSuffix)
		if err != nil {
			return nil, err
		}
		switch {
		case current == hashes[name]:
		case current == "" || current == previous[name]:
			r.Written = append(r.Written, name)
			err = writeFile(path, files[name])
		case hashes[name] != previous[name] && (pending == "" || pending == previous[name]):
			r.Conflicts = append(r.Conflicts, name)
			err = writeFile(path+pendingSuffix, files[name])
		case pending != "":
			// An earlier conflict is still unresolved, and the user may be merging in the pending file.
			// The old hash stays on record, so that any further update is offered afterwards.
			r.Conflicts, hashes[name] = append(r.Conflicts, name), previous[name]
		default:
			r.Edited = append(r.Edited, name)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(previous)) {
		if _, ok := files[name]; !ok {
			r.Unused = append(r.Unused, name)
		}
	}
	return hashes, nil
}

func hash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// hashFile returns the hash of a file's text, or "" if the file does not exist. The text is normalized, so a
// checkout that converts line endings does not count as an edit.
func hashFile(path string) (string, error) {
	data, err := userfile.ReadBytes(path, maxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if text, textErr := userfile.Text(data); textErr == nil {
		data = text
	}
	return hash(data), err
}

// writeFile creates a file that only its owner can read, or replaces an existing file atomically.
func writeFile(path string, data []byte) error {
	err := atomicfile.Replace(path, data)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}
