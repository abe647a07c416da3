package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/filestore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// store is the fleet or the files that a command works on.
type store struct {
	access.Store
	cmd    *cobra.Command
	target target
}

// storeCommand is the body of a command that works on any store.
type storeCommand func(ctx context.Context, s store, args []string) error

// runOn calls do with the store of a target.
func (f *changeFlags) runOn(t target, do storeCommand, cmd *cobra.Command, args []string) error {
	if t.Kind == home.Fleet {
		return f.inFleet(func(c *changer, args []string) error { return do(cmd.Context(), store{c, cmd, t}, args) })(cmd, args)
	}
	files := &filestore.Store{
		KeysFile: t.Keys, PepperFile: t.Pepper, RecordsFile: t.Routes,
		Gateway: adminclient.Options{Address: t.Admin, TokenFile: t.TokenFile},
		Confirm: func() (bool, error) { return t.apply(cmd) },
	}
	ofFleet := pepperOfGrownFleet(t) // before the command takes the rights of the gateway's owner
	files.CreatePepper = func() error {
		defer keepFromGit(cmd, t.Pepper)
		if ofFleet != nil {
			return fleet.WriteNew(t.Pepper, ofFleet)
		}
		return filestore.SaveSecret(t.Pepper, keyring.HashSize)
	}
	if needsSupportedMembers(cmd) {
		// The files can be edited whether or not their gateway responds.
		if _, err := access.CheckReleases(cmd.Context(), files.Fetch); err != nil && !errors.Is(err, access.ErrUnchecked) {
			return err
		}
	}
	err := t.work(cmd, func() error { return do(cmd.Context(), store{files, cmd, t}, args) })
	if makesChanges(cmd) { // even one that has failed may have saved some
		err = errors.Join(err, carryChanges(cmd, ""))
	}
	return err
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

// withKeys adapts a command of rhumb keys to cobra's RunE.
func (t *keyTarget) withKeys(do storeCommand) func(*cobra.Command, []string) error {
	return t.unlessFleetIsRequired(do, func(cmd *cobra.Command, args []string) error {
		found, err := t.find(cmd)
		if err != nil {
			return badInput{err}
		}
		err = t.runOn(found, do, cmd, args)
		switch inFleet := found.Kind == home.Fleet; {
		case inFleet && errors.As(err, new(*url.Error)):
			return fmt.Errorf("%w; to use a keys file instead of the fleet, pass --keys", err)
		case !inFleet && errors.Is(err, fs.ErrNotExist) && home.IsAbsent(found.Keys):
			return badInput{fmt.Errorf("%s: no such file; create a key first, or choose another target with sudo, --keys or --admin", found.Keys)}
		}
		return err
	})
}

// withRecords adapts a command that works on records other than keys to cobra's RunE.
func (f *changeFlags) withRecords(do storeCommand) func(*cobra.Command, []string) error {
	return f.unlessFleetIsRequired(do, func(cmd *cobra.Command, args []string) error {
		t := findTarget(cmd, home.Selection{Purpose: home.ForRoutes})
		// A member that was set up by hand has no context.
		if t.Kind == home.Fleet || t.Kind == home.Stopped && isListening(cmd.Context(), defaultAdminAddr) {
			return f.runOn(theFleet, do, cmd, args)
		}
		if t.Routes == "" {
			return badInput{fmt.Errorf("there is no state directory for %s; set $%s", cmd.Parent().Name(), home.Variable)}
		}
		t.warnOfOthers(cmd)
		return f.runOn(t, do, cmd, args)
	})
}

// report prints the result of a change to a record, and where it is in effect.
func (s store) report(result string, r access.Receipt) error {
	s.cmd.PrintErr(terminalWarnings(r.Warnings))
	result = withNotes(result, r.Notes)
	var out fmt.Stringer = fleetChange{result, r.Delivery}
	if r.Delivery == nil {
		out = fileChange{Result: result, File: r.File, Applied: r.Applied, note: s.target.note(r.Applied)}
	}
	return errors.Join(show(s.cmd, out), r.Unconfirmed)
}

func withNotes(result string, notes []string) string { return append(lines{result}, notes...).String() }

// fileChange is the output of a command that changed the files of a gateway outside any fleet.
type fileChange struct {
	Result  string `json:"result"`
	File    string `json:"routes_file,omitempty"`
	Applied bool   `json:"applied"`

	note string
}

// String describes the change and where it applies.
func (c fileChange) String() string { return c.Result + c.note }
