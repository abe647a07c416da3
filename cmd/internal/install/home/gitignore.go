package home

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

var escapePattern = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, " ", `\ `, "\n", "?")

// KeepFromGit lists a secret file or directory in the .gitignore beside it, if git add could take it: in a work tree, or where
// a fleet's directory is, which is meant to be committed.
func KeepFromGit(secret string) error {
	secret = absolute(secret)
	dir := filepath.Dir(secret)
	if IsAbsent(secret) || !mayBeCommitted(dir) {
		return nil
	}
	if err := addLine(filepath.Join(dir, ".gitignore"), "/"+escapePattern.Replace(filepath.Base(secret))); err != nil {
		return fmt.Errorf("keep %s out of Git: %w; do not commit it", secret, err)
	}
	return nil
}

func mayBeCommitted(dir string) bool {
	fleetDir := absolute(FleetDir(""))
	for ; ; dir = filepath.Dir(dir) {
		parent := filepath.Dir(dir)
		_, gitErr := os.Lstat(filepath.Join(dir, ".git"))
		switch {
		case filepath.Base(dir) == scaffold.KeysDir && IsFile(scaffold.Dir(parent).Description()):
			return false // the fleet's own .gitignore has it
		case gitErr == nil, dir == filepath.Dir(fleetDir) && IsFile(scaffold.Dir(fleetDir).Description()):
			return true
		case parent == dir:
			return false
		}
	}
}

// addLine appends a line to a file that lacks it, and creates the file if needed.
func addLine(file, line string) error {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if slices.Contains(strings.Split(strings.ReplaceAll(string(text), "\r", ""), "\n"), line) {
		return nil
	}
	if len(text) > 0 && text[len(text)-1] != '\n' {
		line = "\n" + line
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
}
