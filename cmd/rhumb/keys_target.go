package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// keyTarget holds the flags that select what rhumb keys works on.
type keyTarget struct {
	changeFlags
	file string
}

// find returns the target of a command.
func (t *keyTarget) find(cmd *cobra.Command) (target, error) {
	s := home.Selection{Purpose: home.ForKeys}
	if cmd.Name() == "create" {
		s.Purpose = home.ForNewKey
	}
	switch given := cmd.Flags().Changed; {
	case !given("keys"):
	case given("as") || given("admin"):
		return target{}, errors.New("--keys selects a file, and --admin and --as select a fleet; give only one")
	case t.file == "":
		return target{}, errors.New("--keys is empty; name a file, or leave the flag out")
	default:
		s.Keys = t.file
	}
	found := findTarget(cmd, s)
	if found.Kind == home.Stopped && found.Keys == "" {
		dir, err := home.Dir()
		return found, cmp.Or(err, fmt.Errorf("this user cannot read %s; run this command with sudo", dir))
	}
	found.warnOfOthers(cmd)
	return found, nil
}
