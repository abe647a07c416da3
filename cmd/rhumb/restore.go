package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

type restoreFlags struct {
	changeFlags
	dir         string
	invitations inviteFlags
}

func newRestore() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use: "restore FILE [NAME...]", Short: "Rebuild a fleet or a gateway from a backup", Args: cobra.MinimumNArgs(1),
		Annotations: map[string]string{anyRelease: "true"},
		Long: `Restore what rhumb backup has saved. Files that exist are kept, and so is every
later change that a member knows. The command fails if the result does not load.

The settings return to the machine that made the backup. If a file of settings
exists and differs, the saved one is written to FILE.new.

For a fleet, this restores the directory of rhumb init. If a member is running, it
gets the saved keys and routes. Otherwise the machines are invited again, and get
them on joining. If some have survived, name the others.`,
		Example: "  rhumb restore rhumb-backup.zip",
		RunE: func(cmd *cobra.Command, args []string) error {
			saved, err := backup.Open(args[0])
			if err != nil {
				return badInput{err}
			}
			defer func() { _ = saved.Close() }()
			switch r, err := backup.NewRestore(saved); {
			case err != nil:
				return badInput{err}
			case r.IsFleet():
				return f.restoreFleet(cmd, r, args[1:])
			default:
				return restoreGateway(cmd, r)
			}
		},
	}
	cmd.Flags().StringVar(&f.dir, "dir", home.DefaultFleetDir, "`directory` for the files of rhumb init, unless the fleet's still exists")
	f.daemon = addAdminFlags(cmd)
	f.addSigning(cmd)
	f.invitations.add(cmd.Flags())
	return cmd
}

func reportRestore(cmd *cobra.Command, r *backup.Restore) {
	for _, note := range r.Notes {
		cmd.PrintErrln(note)
	}
	cmd.PrintErr(formatWarnings(r.Warnings))
	r.Notes, r.Warnings = nil, nil
}

func restoreGateway(cmd *cobra.Command, r *backup.Restore) error {
	to, err := r.FindGateway()
	if err != nil {
		return err
	}
	t := target{Installation: to}
	isRestored := false
	err = t.work(cmd, func() error {
		err := r.Gateway(to)
		reportRestore(cmd, r)
		isRestored = err == nil
		if err != nil {
			return err
		}
		out := fileChange{Result: "restored any files that " + t.Dir + " lacked"}
		out.Applied, err = t.apply(cmd)
		out.note = t.note(out.Applied)
		return errors.Join(show(cmd, out), err)
	})
	if isRestored {
		err = errors.Join(err, r.GatewaySettings(to))
		reportRestore(cmd, r)
	}
	return err
}

// restoreDir restores the directory of rhumb init, and makes the command sign as its operator.
func (f *restoreFlags) restoreDir(cmd *cobra.Command, r *backup.Restore) (spec scaffold.Spec, changes []changeset.Change, err error) {
	// If the operator still has this fleet's directory, that remains the one in which commands record their changes.
	known, hasDir := r.KnownDir()
	if hasDir && !cmd.Flags().Changed("dir") {
		f.dir = string(known)
	}
	keys := scaffold.Dir(f.dir).Keys()
	changes, err = r.FleetDir(scaffold.Dir(f.dir))
	if err == nil {
		spec, err = scaffold.Load(f.dir)
	}
	if err == nil {
		renewOperatorOrWarn(cmd, string(keys))
	}
	if err == nil && !hasDir {
		err = home.SaveInitContext(f.dir, spec.Deploy)
	}
	if err != nil {
		return spec, nil, err
	}
	if !home.IsAbsent(keys.Revoked()) {
		cmd.PrintErrf("Once the fleet runs, revoke the retired members' certificates again: rhumb gossip revoke %s\n", shell.Word(keys.Revoked()))
	}
	if _, err := applyContext(cmd, f.daemon); err != nil {
		return spec, nil, badInput{err}
	}
	f.as = cmp.Or(f.as, keys.Operator())
	return spec, changes, nil
}

// restoreFleet sends the saved changes to a member, or else invites the named machines, or all. Only if none has survived
// do their invitations bring the changes.
func (f *restoreFlags) restoreFleet(cmd *cobra.Command, r *backup.Restore, invited []string) error {
	spec, changes, err := f.restoreDir(cmd, r)
	if err != nil {
		return err
	}
	dir, machines := scaffold.Dir(f.dir), mapSlice(spec.Machines(), scaffold.Machine.Name)
	hasMember := len(invited) == 0 && (namesAdmin(cmd) || isListening(cmd.Context(), f.daemon.Address))
	allLost := len(invited) == 0 && !hasMember
	if allLost {
		invited = machines
	}
	err = errors.Join(r.MemberUsage(dir, machines, invited), r.MemberSettings(dir, invited))
	reportRestore(cmd, r)
	switch {
	case err != nil:
		return err
	case hasMember:
		return f.inFleet(func(c *changer, _ []string) error { return restoreChanges(c, changes) })(cmd, nil)
	case spec.Deploy == scaffold.DeployJoin:
		return f.invitations.invite(cmd, f.dir, invited, changes, allLost)
	}
	if err := backup.PrepareDeployment(dir, changes, time.Now()); err != nil {
		return err
	}
	return fmt.Errorf("the keys and routes are not restored yet, because no member answers at %s; "+
		"deploy the fleet as rhumb init --dir %s says, and run this command again", f.daemon.Address, shell.Word(f.dir))
}

// restoreChanges sends the restored changes to the fleet.
func restoreChanges(c *changer, all []changeset.Change) error {
	d, err := c.restore(all)
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("restored %d keys and routes, except where the fleet has later changes", len(all)), d)
}
