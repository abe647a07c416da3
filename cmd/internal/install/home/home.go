// Package home describes an installation: [Find] chooses the one that a command works on, and [Installation.Files] lists
// what it stores. The state directory also holds the [Context] that tells admin commands which daemon to call.
package home

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home/statedir"
)

// Variable names the environment variable that selects the state directory.
const Variable = statedir.Variable

// Dir returns the absolute path of the state directory. It does not create the directory.
func Dir() (string, error) {
	if hasMovedToService() {
		return ServiceDir, nil
	}
	return statedir.Path()
}

// hasMovedToService reports whether the state directory is the link that rhumb service install has left.
func hasMovedToService() bool {
	dir, _ := statedir.Path() // without one, there is no link
	link, _ := os.Readlink(dir)
	resolved, _ := filepath.EvalSymlinks(dir)
	return link == ServiceDir || resolved == ServiceDir && dir != ServiceDir
}

// CheckNoService keeps a daemon out of a state directory that belongs to a service, where it would leave files of another owner.
func CheckNoService() error {
	if hasMovedToService() {
		return errors.New("this installation is a service; start it with sudo rhumb service install, or take it back with sudo rhumb service uninstall")
	}
	return nil
}

// ServiceDir is the state directory of the systemd services. Only tests change it.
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
	return slices.Compact(dirs)
}

// Create is like [Dir], but also creates the directory. Only its owner can enter it, because it holds secrets.
func Create() (string, error) {
	dir, err := Dir()
	if err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o700)
}
