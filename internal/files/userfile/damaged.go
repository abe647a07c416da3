package userfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// DamagedPath returns the first unused name of the form path.damaged-N.
func DamagedPath(path string) (string, error) {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s.damaged-%d", path, n)
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}

// SetAside renames the file at path to its [DamagedPath], and returns that name. A daemon can then
// continue without a file that it cannot use, and without destroying it.
func SetAside(path string) (string, error) {
	kept, err := DamagedPath(path)
	if err == nil {
		err = os.Rename(path, kept)
	}
	if err != nil {
		return "", fmt.Errorf("set the damaged file %s aside: %w", path, err)
	}
	return kept, nil
}
