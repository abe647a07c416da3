package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/scaffold"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/usage"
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
		Long: `Restore what rhumb backup has saved. Files that exist are kept, and so is every
later change that a member knows.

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
			if _, err := fs.Stat(saved, backup.Fleet); err != nil {
				return restoreGateway(cmd, saved)
			}
			return f.restoreFleet(cmd, saved, args[1:])
		},
	}
	cmd.Flags().StringVar(&f.dir, "dir", home.DefaultFleetDir, "`directory` for the files of rhumb init, unless the fleet's still exists")
	f.daemon = addAdminFlags(cmd)
	f.addSigning(cmd)
	f.invitations.add(cmd.Flags())
	return cmd
}

// checkSame returns an error if a file exists and differs from the backup's.
func checkSame(saved fs.FS, name, file, remedy string) error {
	want, wantErr := fs.ReadFile(saved, name)
	if have, err := os.ReadFile(file); wantErr == nil && err == nil && !bytes.Equal(have, want) {
		return badInput{fmt.Errorf("%s differs from the backup's, so nothing was restored; %s", file, remedy)}
	}
	return nil
}

// findState returns the directory of a backup that holds a state directory's files, and where they belong here. Those
// of a service return to the service's directory if that exists, unless $RHUMB_HOME names another.
func findState(saved fs.FS) (name string, to target, err error) {
	dir, err := home.Dir()
	if _, missing := fs.Stat(saved, backup.Service); missing == nil {
		if name = backup.Service; slices.Contains(home.Searched(), home.ServiceDir) && !home.IsAbsent(home.ServiceDir) {
			dir, err = home.ServiceDir, nil
		}
	}
	if err != nil {
		return "", to, badInput{err}
	}
	to = target{Installation: home.InDir(dir)}
	return cmp.Or(name, backup.State), to, nil
}

// restoreState copies a directory of a backup to a state directory. It leaves out the usage if that has any, whose
// totals would not match the old records.
func restoreState(cmd *cobra.Command, saved fs.FS, name string, to target) error {
	if _, err := fs.Stat(saved, name); err != nil {
		return nil //nolint:nilerr // the backup has none
	}
	own := append(home.UsageFiles(to.Dir), home.UsageFiles(filepath.Join(to.Dir, home.MemberName))...)
	hasUsage := to.Kind == home.Running || slices.ContainsFunc(own, recordsUsage)
	if hasUsage {
		cmd.PrintErrf("warning: usage was not restored, because %s has its own; to replace that, stop the gateway, "+
			"move the usage files away and run this again\n", to.Dir)
	} else if len(own) > 0 { // of a gateway that has served nothing
		for _, file := range append(own, to.Limits) {
			_ = os.Remove(file) // one that stays is reported as kept
		}
	}
	kept, err := backup.Extract(saved, name, to.Dir, func(base string) bool { return hasUsage && home.IsUsageFile(base) })
	for _, file := range kept {
		cmd.PrintErrln("kept " + file)
	}
	return err
}

// recordsUsage reports whether a file of records or totals may account for a request that was not refused. The totals
// outlast the records, which are rotated and archived.
func recordsUsage(file string) bool {
	in, err := os.Open(file)
	if err != nil {
		return true
	}
	defer func() { _ = in.Close() }()
	if filepath.Ext(file) == ".totals" {
		var totals usage.Page
		return json.NewDecoder(in).Decode(&totals) != nil || len(totals.Rows) > 0
	}
	used := false
	bad, _, err := usage.ReadRecords(in, func(r *usage.Record) { used = used || r.Outcome != usage.Refused || r.Lost > 0 })
	return used || bad > 0 || err != nil
}

func restoreGateway(cmd *cobra.Command, saved fs.FS) error {
	name, t, err := findState(saved)
	if err != nil {
		return err
	}
	return t.work(cmd, func() (err error) {
		if err := checkSame(saved, path.Join(name, home.PepperName), t.Pepper, "move it and its keys away, or set $"+home.Variable); err != nil {
			return err
		}
		if err := restoreState(cmd, saved, name, t); err != nil {
			return err
		}
		out := fileChange{Result: "restored any files that " + t.Dir + " lacked"}
		out.Applied, err = t.apply(cmd)
		out.note = t.note(out.Applied)
		return errors.Join(show(cmd, out), err)
	})
}

func (f *restoreFlags) restoreFleet(cmd *cobra.Command, saved fs.FS, names []string) error {
	savedKeys := path.Join(backup.Fleet, scaffold.KeysDir)
	// If the operator still has this fleet's directory, that remains the one in which commands record their changes.
	stored := home.StoredContext()
	hasDir := home.IsFile(stored.Fleet) && checkSame(saved, path.Join(savedKeys, "fleet.pem"), stored.Fleet, "") == nil
	if hasDir && !cmd.Flags().Changed("dir") {
		f.dir = filepath.Dir(filepath.Dir(stored.Fleet))
	}
	keys := filepath.Join(f.dir, scaffold.KeysDir)
	if err := checkSame(saved, path.Join(savedKeys, "fleet.pem"), filepath.Join(keys, "fleet.pem"), "choose another directory with --dir"); err != nil {
		return err
	}
	changes, err := backup.ReadChanges(saved, path.Join(savedKeys, backup.ChangesName))
	if err != nil {
		return badInput{err}
	}
	kept, err := backup.Extract(saved, backup.Fleet, f.dir, func(string) bool { return false })
	if err != nil {
		return err
	}
	cmd.PrintErrf("restored %s, keeping %d files that were there\n", f.dir, len(kept))
	later, err := backup.ReadChanges(os.DirFS(keys), backup.ChangesName)
	if err != nil {
		return badInput{err}
	}
	changes = backup.Latest(append(changes, later...))
	spec, err := scaffold.Load(f.dir)
	if err == nil {
		err = renewOperator(cmd, keys, time.Now())
	}
	if err == nil && !hasDir {
		err = home.SaveInitContext(f.dir, spec.Deploy)
	}
	if err != nil {
		return err
	}
	if revoked := filepath.Join(keys, "revoked.pem"); !home.IsAbsent(revoked) {
		cmd.PrintErrf("Once the fleet runs, revoke the retired members' certificates again: rhumb gossip revoke %s\n", shellWord(revoked))
	}
	if _, err := applyContext(cmd, f.daemon); err != nil {
		return badInput{err}
	}
	switch f.as = cmp.Or(f.as, filepath.Join(keys, "operator")); {
	case len(names) == 0 && (namesAdmin(cmd) || isListening(cmd.Context(), f.daemon.Address)):
		return f.inFleet(func(c *changer, _ []string) error { return restoreChanges(c, changes) })(cmd, nil)
	case spec.Deploy == scaffold.DeployJoin:
		return f.inviteAgain(cmd, saved, &spec, names, changes)
	default:
		return f.prepareDeployment(keys, changes)
	}
}

// restoreChanges sends the restored changes to the fleet.
func restoreChanges(c *changer, all []gossip.Change) error {
	d, err := c.restore(all)
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("restored %d keys and routes, except where the fleet has later changes", len(all)), d)
}

// inviteAgain invites the named machines, or all. Only if none has survived do they get the saved changes.
func (f *restoreFlags) inviteAgain(cmd *cobra.Command, saved fs.FS, spec *scaffold.Spec, names []string, changes []gossip.Change) error {
	if len(names) > 0 {
		return f.invitations.invite(cmd, f.dir, names, changes, false)
	}
	name, state, err := findState(saved)
	if err == nil {
		err = state.AsOwner(func() error { return restoreState(cmd, saved, name, state) })
	}
	if err != nil {
		return err
	}
	return f.invitations.invite(cmd, f.dir, mapSlice(spec.Machines(), scaffold.Machine.Name), changes, true)
}

// prepareDeployment updates the files of a fleet that is deployed by Helm or by copying. Its members may start without
// the changes, so the keys that those revoke or replace leave the keys file.
func (f *restoreFlags) prepareDeployment(keys string, changes []gossip.Change) error {
	file := filepath.Join(keys, home.KeysName)
	listed, err := keysfile.Load(file)
	if err != nil {
		return badInput{err}
	}
	var outdated []string
	for _, c := range changes {
		var current keyring.Key
		isListed := c.Kind == gossip.KeyChange && slices.ContainsFunc(listed, func(k keyring.Key) bool { return k.ID == c.Name })
		keepsSecret := !c.Remove && c.ReadRecord(&current) == nil && current.FromFile
		if isListed && !keepsSecret {
			outdated = append(outdated, c.Name)
		}
	}
	if err := keysfile.Remove(file, outdated...); err != nil {
		return err
	}
	if _, err := scaffold.Run(f.dir, scaffold.Change{}, time.Now()); err != nil {
		return badInput{err}
	}
	return fmt.Errorf("the keys and routes are not restored yet, because no member answers at %s; "+
		"deploy the fleet as rhumb init --dir %s says, and run this command again", f.daemon.Address, shellWord(f.dir))
}
