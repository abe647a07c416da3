// Package home locates the state directory, in which Rhumb's commands keep files between runs, and stores the context
// that tells admin commands which daemon to call.
package home

import (
	"errors"
	"os"
	"path/filepath"
)

// Variable names the environment variable that selects the state directory.
const Variable = "RHUMB_HOME"

// Dir returns the absolute path of the state directory: $RHUMB_HOME, $XDG_STATE_HOME/rhumb or ~/.local/state/rhumb. It
// does not create the directory.
func Dir() (string, error) {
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
	return filepath.Abs(filepath.Join(user, ".local", "state", "rhumb"))
}

// ServiceDir is the state directory of the Debian package's services. Only tests change it.
var ServiceDir = "/var/lib/rhumb"

// Searched returns the directories in which commands look for daemons: the state directory and then, unless
// $RHUMB_HOME has chosen that, [ServiceDir].
func Searched() (dirs []string) {
	if dir, err := Dir(); err == nil {
		dirs = append(dirs, dir)
	}
	if os.Getenv(Variable) == "" {
		dirs = append(dirs, ServiceDir)
	}
	return dirs
}

// Create is like [Dir], but also creates the directory. Only its owner can enter it, because it holds secrets.
func Create() (string, error) {
	dir, err := Dir()
	if err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o700)
}
