package home

import (
	"fmt"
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
	Gateway
	// Warnings name what the user may have meant instead.
	Warnings []string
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
