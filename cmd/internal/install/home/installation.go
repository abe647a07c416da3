package home

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// Kind says how a command reaches an installation.
type Kind uint8

// The kinds of installation.
const (
	Fleet   Kind = iota
	Running      // a gateway that runs on this machine, outside any fleet
	Stopped      // files that no running gateway is known to read
)

// Installation is what a command works on.
type Installation struct {
	Kind Kind
	// Gateway has only Dir for a fleet, and only if this machine is a member.
	Gateway
	// FleetDir is set by [InFleet].
	FleetDir scaffold.Dir
	// Warnings name what the user may have meant instead.
	Warnings []string

	member string // the directory of rhumb run
}

// InDir returns the gateway of a command as it last ran in a state directory, or else the default files of rhumb serve.
func InDir(command, dir string) *Installation {
	g, found := Recorded(command, dir)
	if !found {
		g = ServeIn(dir)
	}
	return g.installation()
}

func (g Gateway) installation() *Installation {
	if g.isRunning() {
		return &Installation{Kind: Running, Gateway: g}
	}
	g.Admin = ""
	return &Installation{Kind: Stopped, Gateway: g}
}

// InFleet returns the directory of rhumb init, with this machine's member if it has joined that fleet.
func InFleet(dir scaffold.Dir) *Installation {
	for _, state := range Searched() {
		if i := MemberIn(state); hasJoined(i.member, dir) {
			i.FleetDir = dir
			return i
		}
	}
	return &Installation{Kind: Fleet, FleetDir: dir}
}

// MemberIn returns the member of a state directory, which need not have joined yet.
func MemberIn(dir string) *Installation {
	return &Installation{Kind: Fleet, Gateway: Gateway{Dir: dir}, member: filepath.Join(dir, MemberName)}
}

func hasJoined(member string, dir scaffold.Dir) bool {
	return member != "" && SameContent(scaffold.Keys(member).FleetCert(), dir.Keys().FleetCert())
}

// Machine returns the name under which this machine has joined the fleet, or "".
func (i *Installation) Machine() string {
	if i.member == "" {
		return ""
	}
	return scaffold.JoinedAs(i.member)
}

// IsRunning reports whether a gateway on this machine writes the installation's usage.
func (i *Installation) IsRunning() bool {
	return i.Kind == Running || slices.ContainsFunc(i.Paths(Records), isLocked)
}

// FilesOfOthers returns the keys, routes and usage files that other runs have left in a gateway's state directory.
func (i *Installation) FilesOfOthers() (all []string) {
	if i.Kind == Fleet {
		return nil
	}
	own := i.mainFiles()
	for _, g := range append(gatewaysIn(i.Dir), ServeIn(i.Dir)) {
		for _, file := range g.mainFiles() {
			if !slices.ContainsFunc(slices.Concat(own, all), func(known string) bool { return SameFile(known, file) }) {
				all = append(all, file)
			}
		}
	}
	return all
}

// String describes an installation that is not a fleet.
func (i *Installation) String() string {
	switch {
	case i.Kind == Running:
		return fmt.Sprintf("rhumb %s, running with %s", i.Command, i.Dir)
	case i.Dir != "":
		return fmt.Sprintf("%s, where rhumb %s is not running", i.Dir, i.Command)
	default:
		return i.Keys + ", which no gateway on this machine is known to read"
	}
}

// AsOwner calls do with the rights of the account that owns the state directory, if there is one.
func (i *Installation) AsOwner(do func() error) error {
	if i.Dir == "" {
		return do()
	}
	restore, err := i.actAsOwner()
	if err != nil {
		return err
	}
	defer restore()
	return do()
}
