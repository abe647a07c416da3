package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// This file gives a machine's first join the settings that rhumb serve or rhumb restore has left there, or else the rules
// of the machine that it replaces.

// readEarlierSettings returns the settings of this machine's rhumb serve, or nil. It fails if earlier settings would not load, so
// that the invitation stays valid.
func readEarlierSettings(dir string) (*home.Grown, error) {
	if err := home.CheckOwnFiles(dir); err != nil {
		return nil, fmt.Errorf("%w\nPut the file back or remove the setting, and use the same invitation again", err)
	}
	return home.ReadGrownSettings(filepath.Dir(dir))
}

// keepSettings writes the settings of rhumb serve, if any, to the own file of a region's agent, which has the given backends.
func (j *joined) keepSettings(g *home.Grown, pods []string) error {
	state, own := filepath.Dir(j.Dir), filepath.Join(j.Dir, home.AgentOwnName)
	if g == nil {
		if home.LacksLaunch(state) && home.IsAbsent(own) {
			j.Warnings = append(j.Warnings, "rhumb serve has left no record of its settings; put those that the fleet needs into "+own)
		}
		return nil
	}
	for _, url := range g.Backends {
		if !slices.Contains(pods, url) {
			j.Warnings = append(j.Warnings, fmt.Sprintf("--backend replaces %s, which rhumb serve has; to keep it, add it to %s", backends.Redact(url), filepath.Join(j.Dir, scaffold.PodsFile)))
		}
	}
	if len(g.Replaced) > 0 {
		j.Warnings = append(j.Warnings, "the fleet's values replace these settings of rhumb serve: "+strings.Join(g.Replaced, ", "))
	}
	if len(g.Own) > 0 {
		placed, err := home.PlaceSettings(own, g.Own)
		if err != nil {
			return fmt.Errorf("this machine has joined, but lacks the settings of rhumb serve: %w; put them into %s", err, own)
		}
		if j.Kept = placed; placed != own {
			j.Conflicts = append(j.Conflicts, home.AgentOwnName)
		}
	}
	return os.Remove(filepath.Join(state, home.LaunchName)) // from now on, the member's files count
}

// restoreRules gives a machine without own settings those that have come with its invitation, if any.
func (j *joined) restoreRules(text string) error {
	own := filepath.Join(j.Dir, home.AgentOwnName)
	if text == "" || !home.IsAbsent(own) {
		return nil
	}
	if err := atomicfile.Write(own, []byte(text)); err != nil {
		return fmt.Errorf("this machine has joined, but lacks its region's rules: %w; put these lines into %s:\n%s", err, own, text)
	}
	j.Warnings = append(j.Warnings, own+" has the routes and only_models of the region's earlier machine; add any of its other settings")
	return nil
}
