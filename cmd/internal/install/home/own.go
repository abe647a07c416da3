package home

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// This file gives a machine that joins a fleet the own settings that it had before.

// The files in a member's directory with the operator's settings.
const (
	AgentOwnName    = "agent.own.yaml"
	DirectorOwnName = "director.own.yaml"
)

// NewSuffix marks the file with settings that could not take the place of different ones.
const NewSuffix = ".new"

// decidedByFleet are the settings of a gateway for which rhumb join writes values that the fleet depends on.
var decidedByFleet = []string{
	"admin", "zone", "agent.name", "agent.region", "agent.listen", "agent.tls", "agent.acme", "agent.state_file", "agent.usage.file",
	"agent.auth.mode", "agent.auth.keys_file", "agent.auth.pepper_file",
}

const grownHeader = "# Your own settings, which began as those of rhumb serve. They override those that rhumb join writes.\n"

// Grown holds the settings of rhumb serve in the form that a member takes them.
type Grown struct {
	// Own is the text of [AgentOwnName], which is empty if there are no such settings.
	Own      []byte
	Backends []string
	// Replaced are the paths of the settings that the fleet decides.
	Replaced []string
}

// ReadGrownSettings returns the settings of the last rhumb serve in a state directory, or nil if there is no record of one.
func ReadGrownSettings(state string) (*Grown, error) {
	l, err := ReadLaunch(os.DirFS(state))
	if l == nil && err == nil {
		return nil, nil //nolint:nilnil // most machines have none
	}
	var settings *overlay.Tree
	if err == nil {
		settings, err = l.MergeIn(state, l.ReadIn(state))
	}
	if err != nil {
		return nil, fmt.Errorf("read the settings of rhumb serve: %w; to join without them, delete %s", err, filepath.Join(state, LaunchName))
	}
	g := &Grown{Backends: overlay.Strings(settings, "agent.backends")}
	overlay.Remove(settings, "agent.backends")
	for _, path := range decidedByFleet {
		if overlay.Remove(settings, path) {
			g.Replaced = append(g.Replaced, path)
		}
	}
	if sources := overlay.Get(settings, "agent.discovery"); sources != nil { // the list replaces the generated one
		pods := overlay.At("source", map[string]string{"type": "file", "file": scaffold.PodsFile})
		sources.Content = slices.Insert(sources.Content, 0, overlay.Get(pods, "source"))
	}
	if agent := overlay.Get(settings, "agent"); agent != nil && len(agent.Content) == 0 {
		overlay.Remove(settings, "agent")
	}
	if len(settings.Content) == 0 {
		return g, nil
	}
	text, err := overlay.Format(settings)
	g.Own = []byte(grownHeader + text)
	return g, err
}

// LacksLaunch reports whether rhumb serve has run in a state directory without recording its settings, as release 0.9.0 does.
func LacksLaunch(state string) bool {
	return !IsAbsent(filepath.Join(state, Serve+".lock")) && IsAbsent(filepath.Join(state, LaunchName))
}

// PlaceSettings writes a file of settings unless it exists. If it exists with another text, the new one goes beside it, with
// [NewSuffix]. It returns the path that has the text.
func PlaceSettings(file string, text []byte) (placed string, err error) {
	if !IsAbsent(file) {
		if have, err := os.ReadFile(file); err == nil && bytes.Equal(have, text) {
			return file, nil
		}
		file += NewSuffix
	}
	return file, atomicfile.Write(file, text)
}

// writtenByJoin are the files in a member's directory that own settings may name before the machine has joined.
var writtenByJoin = []string{
	scaffold.PodsFile, scaffold.AdminTokenFile, scaffold.ReadTokenFile, KeysName, PepperName, "fleet.pem", "tls.crt", "tls.key", "tls-ca.crt",
}

// CheckOwnFiles returns an error if the own settings in a member's directory name a file that is missing, as after a restore.
func CheckOwnFiles(dir string) (err error) {
	for _, name := range []string{AgentOwnName, DirectorOwnName} {
		text, _ := os.ReadFile(filepath.Join(dir, name)) // loading the configuration reports any problem
		settings, _ := strict.ParseYAML(text)
		if settings == nil {
			continue
		}
		err = errors.Join(err, ReplacePaths(settings, func(setting, file string) (string, error) {
			isMade := IsWritten(setting) || strings.HasPrefix(setting, "fleet.") || slices.Contains(writtenByJoin, file)
			if _, err := os.Stat(Resolve(dir, file)); !isMade && errors.Is(err, fs.ErrNotExist) {
				return file, fmt.Errorf("%s: %s: %s does not exist", filepath.Join(dir, name), setting, Resolve(dir, file))
			}
			return file, nil
		}))
	}
	return err
}
