// Package statedir locates the state directory, for the packages that package home imports.
package statedir

import (
	"errors"
	"os"
	"path/filepath"
)

// Variable names the environment variable that selects the state directory.
const Variable = "RHUMB_HOME"

// Path returns the absolute path of the state directory: $RHUMB_HOME, $XDG_STATE_HOME/rhumb or ~/.local/state/rhumb. It
// does not create the directory.
func Path() (string, error) {
	if dir := os.Getenv(Variable); dir != "" {
		return filepath.Abs(dir)
	}
	if state := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(state) { // the specification says to ignore a relative path
		return filepath.Join(state, "rhumb"), nil
	}
	user, err := os.UserHomeDir()
	if err != nil {
		return "", errors.New("there is no state directory, because $HOME is not set; set $" + Variable)
	}
	return filepath.Abs(Below(user))
}

// Below returns the default state directory of the account with the given home directory.
func Below(home string) string { return filepath.Join(home, ".local", "state", "rhumb") }
