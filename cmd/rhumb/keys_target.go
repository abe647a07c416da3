package main

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/home"
)

// keyTarget holds the flags that select what rhumb keys works on.
type keyTarget struct {
	changeFlags
	file string
}

// find returns the target of a command.
func (t *keyTarget) find(cmd *cobra.Command) (target, error) {
	s := look(cmd)
	if cmd.Flags().Changed("keys") {
		if s.signs || cmd.Flags().Changed("admin") {
			return target{}, errors.New("--keys selects a file, and --admin and --as select a fleet; give only one")
		}
		if s.keysFlag = absolute(t.file); t.file == "" {
			return target{}, errors.New("--keys is empty; name a file, or leave the flag out")
		}
	}
	if !isAbsent(home.KeysName) {
		s.cwdKeys = absolute(home.KeysName)
	}
	if cmd.Name() != "create" { // it starts the state directory's file, which the other commands then prefer
		s.keysFiles = slices.DeleteFunc([]string{s.idle.Keys, s.cwdKeys}, isAbsent)
	}
	s.running = slices.DeleteFunc(s.running, func(g home.Gateway) bool {
		if g.Keys == "" && s.keysFlag == "" {
			cmd.PrintErrf("warning: rhumb %s is running without a keys file, and is not affected; set agent.auth there\n", g.Command)
		}
		return g.Keys == ""
	})
	found := s.choose()
	if found.kind == targetFiles && found.Keys == "" {
		_, err := home.Dir()
		return found, err
	}
	s.warnOfOthers(cmd, found)
	return found, nil
}
