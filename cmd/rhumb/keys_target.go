package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/home"
)

// keyTarget holds the flags that select what rhumb keys works on.
type keyTarget struct {
	changeFlags
	file string
}

// keysFile is a keys file that a command works on.
type keysFile struct {
	target
	cmd *cobra.Command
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

// either returns a RunE that works on the fleet or on a keys file.
func (t *keyTarget) either(inFleet func(*changer, []string) error, inFile func(keysFile, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		found, err := t.find(cmd)
		switch {
		case err != nil:
			return badInput{err}
		case found.kind != targetFleet:
			err = found.work(cmd, func() error { return inFile(keysFile{found, cmd}, args) })
			if errors.Is(err, fs.ErrNotExist) && isAbsent(found.Keys) {
				return badInput{fmt.Errorf("%s: no such file; create a key first, or choose another target with sudo, --keys or --admin", found.Keys)}
			}
			return err
		}
		if err = t.inFleet(inFleet)(cmd, args); errors.As(err, new(*url.Error)) {
			err = fmt.Errorf("%w; to use a keys file instead of the fleet, pass --keys", err)
		}
		return err
	}
}

// report applies a change that has been saved, and prints it.
func (f keysFile) report(c keyChange) (err error) {
	c.File = f.name()
	c.Applied, err = f.apply(f.cmd)
	c.result += f.note(c.Applied)
	return errors.Join(show(f.cmd, c), err)
}

// name returns the file's path as the user has written it.
func (f keysFile) name() string {
	if flag := f.cmd.Flag("keys"); flag.Changed || f.Keys == absolute(flag.Value.String()) {
		return flag.Value.String()
	}
	return f.Keys
}
