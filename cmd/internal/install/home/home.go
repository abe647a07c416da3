// Package home describes an installation: [Find] chooses the one that a command works on, and [Installation.Files] lists
// what it stores. The state directory also holds the [Context] that tells admin commands which daemon to call.
package home

import (
	"os"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home/statedir"
)

// Variable names the environment variable that selects the state directory.
const Variable = statedir.Variable

// Dir returns the absolute path of the state directory. It does not create the directory.
func Dir() (string, error) { return statedir.Path() }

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
