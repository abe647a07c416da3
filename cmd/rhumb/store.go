package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// store is the fleet that a command works on, which may be a lone gateway.
type store struct {
	access.Store
	fleet  *fleetstore.Store // behind Store
	cmd    *cobra.Command
	target target
}

// storeCommand is the body of a command that works on a store.
type storeCommand func(ctx context.Context, s store, args []string) error

// runOn calls do with the store of a target.
func (f *changeFlags) runOn(t target, do storeCommand, cmd *cobra.Command, args []string) error {
	switch {
	case t.Kind == home.Fleet:
		return f.inFleet(func(c *changer, args []string) error { return do(cmd.Context(), store{c, c.Store, cmd, t}, args) })(cmd, args)
	case t.Dir != "":
	case t.Keys == "":
		dir, err := home.Dir()
		return badInput{cmp.Or(err, fmt.Errorf("this user cannot read %s; run this command with sudo", dir))}
	case cmd.Name() == "create":
	case makesChanges(cmd):
		return badInput{fmt.Errorf("no lone gateway of this user reads %s, and this command does not edit a keys file; "+
			"edit the file yourself, or leave --keys out to make a signed change, which prevails over it", t.Keys)}
	case home.IsAbsent(t.Keys):
		return badInput{fmt.Errorf("%s: no such file", t.Keys)}
	}
	t.warnOfOthers(cmd)
	collectLess()
	lone := &fleetstore.Lone{
		File: storeOf(t.Installation), Gateway: adminclient.Options{Address: t.Admin, TokenFile: t.TokenFile},
		Confirm: func() (bool, error) { return t.apply(cmd) }, HasPolicyFile: t.HasPolicyFile,
	}
	fleet := &fleetstore.Store{Lone: lone, KeysFile: t.Keys}
	if needsSupportedMembers(cmd) {
		// The file can be changed whether or not its gateway responds.
		if _, err := access.CheckReleases(cmd.Context(), fleet.Fetch); err != nil && !errors.Is(err, access.ErrUnchecked) {
			return err
		}
	}
	err := t.work(cmd, func() error { return do(cmd.Context(), store{fleet, fleet, cmd, t}, args) })
	return errors.Join(err, shareChanges(cmd, lone.File, lone.Submitted)) // even a command that has failed may have saved some
}

var theFleet = target{Installation: &home.Installation{Kind: home.Fleet}}

// unlessFleetIsRequired returns a RunE that calls do with the fleet if the command requires that, and is otherwise search.
func (f *changeFlags) unlessFleetIsRequired(do storeCommand, search func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		switch isRequired, err := f.requiresFleet(cmd); {
		case err != nil:
			return badInput{err}
		case isRequired:
			return f.runOn(theFleet, do, cmd, args)
		default:
			return search(cmd, args)
		}
	}
}

// withRecords adapts a command that works on records other than keys to cobra's RunE.
func (f *changeFlags) withRecords(do storeCommand) func(*cobra.Command, []string) error {
	return f.unlessFleetIsRequired(do, func(cmd *cobra.Command, args []string) error {
		t := findTarget(cmd, home.Selection{})
		// A member that was set up by hand has no context.
		if t.Kind == home.Fleet || t.Kind == home.Stopped && isListening(cmd.Context(), defaultAdminAddr) {
			return f.runOn(theFleet, do, cmd, args)
		}
		return f.runOn(t, do, cmd, args)
	})
}

// report prints the result of a change to a record, and where it is in effect.
func (s store) report(result string, r access.Receipt) error {
	s.cmd.PrintErr(terminalWarnings(r.Warnings))
	result = withNotes(result, r.Notes)
	var out fmt.Stringer = fleetChange{result, r.Delivery}
	if r.Delivery == nil {
		out = fileChange{Result: result, Applied: r.Applied, note: s.target.note(r.Applied)}
	}
	return errors.Join(show(s.cmd, out), r.Unconfirmed)
}

func withNotes(result string, notes []string) string { return append(lines{result}, notes...).String() }

// fileChange is the output of a command that changed a lone gateway.
type fileChange struct {
	Result  string `json:"result"`
	Applied bool   `json:"applied"`

	note string
}

// String describes the change and where it applies.
func (c fileChange) String() string { return c.Result + c.note }
