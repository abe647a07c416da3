// Package damaged keeps files that a daemon cannot use, so that it can continue without destroying them.
package damaged

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// NextPath returns the first unused name of the form path.damaged-N.
func NextPath(path string) (string, error) {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s.damaged-%d", path, n)
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}

// SetAside renames the file at path to its [NextPath], and returns that name.
func SetAside(path string) (string, error) {
	kept, err := NextPath(path)
	if err == nil {
		err = os.Rename(path, kept)
	}
	if err != nil {
		return "", fmt.Errorf("set the damaged file %s aside: %w", path, err)
	}
	return kept, nil
}
