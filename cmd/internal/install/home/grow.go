package home

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// This file finds the lone gateway from which a fleet grows, and gives its usage to the member that replaces it.

// FindGrown returns the gateway on this machine that has keys or routes, whether or not it is running, or nil.
func FindGrown() *Installation {
	for _, g := range slices.Concat(running(), stopped(), idle()) {
		if store := g.Store(); !store.HasGrown() && (IsFile(g.Keys) || IsFile(g.Routes) || IsFile(store.Path())) {
			return g.installation()
		}
	}
	return nil
}

// FindRunning returns a gateway that runs on this machine outside any fleet, or nil.
func FindRunning() *Installation {
	if all := running(); len(all) > 0 && !all[0].Store().HasGrown() {
		return all[0].installation()
	}
	return nil
}

// growsInto reports whether a member continues the gateway's fleet. Up to release 0.9.0, the two shared only the pepper.
func (g *Gateway) growsInto(keys scaffold.Keys) bool {
	own, _ := config.ReadPepper(g.Pepper)
	member, _ := config.ReadPepper(keys.Pepper())
	return own != nil && bytes.Equal(own, member) || g.Store().IsOf(keys)
}

// hasSuccessor reports whether a member with the gateway's keys has run in its state directory.
func (g *Gateway) hasSuccessor() bool {
	successor := &Installation{member: filepath.Join(g.Dir, MemberName)}
	return g.Store().HasGrown() || g.growsInto(scaffold.Keys(successor.member)) && len(successor.Paths(Records)) > 0
}

// StateOfMember returns the state directory of the member in dir, or "" if it has none.
func StateOfMember(dir string) string {
	if dir = absolute(dir); filepath.Base(dir) == MemberName {
		return filepath.Dir(dir)
	}
	state, _ := Dir()
	return state
}

// EnvironOf returns the variables that rhumb run gives to one of its daemons.
func EnvironOf(daemon string) []string {
	other := "RHUMB_AGENT_"
	if daemon == "agent" {
		other = "RHUMB_DIRECTOR_"
	}
	return slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, other) })
}

// TakeOverUsage moves the usage and counts of this machine's gateway to the member in dir, before the first start of one
// that has the same keys.
func TakeOverUsage(warnings io.Writer, dir string) error {
	member := &Installation{member: absolute(dir)}
	state := StateOfMember(dir)
	if state == "" || IsAbsent(scaffold.Keys(dir).FleetCert()) {
		return nil
	}
	for _, g := range lastStartedFirst(gatewaysIn(state)) {
		from, own := g.installation(), member.Paths(Records)
		switch {
		case !g.growsInto(scaffold.Keys(dir)), len(from.Paths(Records)) == 0, slices.Contains(own, g.Usage):
		case from.Kind == Running, len(own) > 0:
			fmt.Fprintf(warnings, "warning: the fleet lacks the usage of rhumb %s, which was not stopped before this member first ran; "+
				"read %s with rhumb usage, and then move it away\n", g.Command, g.Usage)
		default:
			if err := moveUsage(from, member); err != nil {
				return fmt.Errorf("take over the usage of rhumb %s: %w", g.Command, err)
			}
		}
	}
	return nil
}

// ReturnUsage undoes [TakeOverUsage] for a member that has failed its first start, so that rhumb serve can run again.
func ReturnUsage(state string) error {
	gateway, member := InDir(Serve, state), MemberIn(state)
	if !gateway.growsInto(scaffold.Keys(member.member)) {
		return nil
	}
	return gateway.AsOwner(func() error {
		for _, f := range slices.DeleteFunc(member.Files(), func(f File) bool { return !f.Role.IsUsage() }) {
			parts, err := f.Parts()
			for name, source := range parts {
				for _, heir := range gateway.Files() {
					to, inherits := heir.PathOf(strings.TrimPrefix(name, MemberName+"/"))
					if (inherits || f.Role == Counts && heir.Role == Counts) && IsAbsent(to) {
						err = errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o700), os.Rename(source, to))
					}
				}
			}
			if err != nil {
				return fmt.Errorf("return the usage to rhumb serve: %w", err)
			}
		}
		return nil
	})
}

// moveUsage gives each file of a gateway's usage to the member's file of the same name, and the counts to both of its
// daemons. It removes the originals last, so that a failure changes nothing.
func moveUsage(from, member *Installation) error {
	release, err := from.Claim()
	if err != nil {
		return err
	}
	defer release()
	sources, err := planMove(from.Files(), member.Files())
	if err != nil {
		return err
	}
	for to, source := range sources {
		if os.Link(source, to) == nil {
			continue
		}
		if err := CopyFile(os.DirFS(filepath.Dir(source)), filepath.Base(source), to); err != nil {
			return errors.Join(err, RemoveFiles(slices.Collect(maps.Keys(sources))))
		}
	}
	err = RemoveFiles(slices.Collect(maps.Values(sources)))
	for _, f := range from.Files() {
		if f.Role == Totals {
			_ = syscall.Rmdir(f.Path) // it stays unless it is empty
		}
	}
	return err
}

// planMove maps the paths that a member lacks to those of the gateway.
func planMove(gateway, member []File) (map[string]string, error) {
	sources := map[string]string{}
	for _, f := range slices.DeleteFunc(gateway, func(f File) bool { return !f.Role.IsUsage() }) {
		parts, err := f.Parts()
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(member, func(heir File) bool { return heir.Path == f.Path }) {
			continue
		}
		for name, source := range parts {
			for _, heir := range member {
				to, inherits := heir.PathOf(path.Join(MemberName, name))
				bothCount := f.Role == Counts && heir.Role == Counts
				if (inherits || bothCount) && IsAbsent(to) {
					sources[to] = source
				}
			}
		}
	}
	return sources, nil
}
