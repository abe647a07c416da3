package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

func newBackup() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use: "backup FILE", Short: "Save everything needed to rebuild a fleet or a gateway", Args: cobra.ExactArgs(1),
		Long: `Write the keys, revocations and routes, and this machine's usage and settings, to
FILE. For a fleet, run this where rhumb init wrote its directory, which is included.
FILE holds private keys, so keep it as safe as that directory.

` + targetHelp,
		Example: "  rhumb backup rhumb-backup.zip",
		RunE: func(cmd *cobra.Command, args []string) error {
			t := findTarget(cmd, home.Selection{})
			if t.Kind == home.Fleet {
				return f.inFleet(backUpFleet)(cmd, args)
			}
			t.warnOfOthers(cmd)
			sayTarget(cmd, t.String())
			return saveBackup(cmd, t.Installation, args[0])
		},
	}
	f.daemon = addAdminFlags(cmd)
	f.addIdentityFlags(cmd)
	return cmd
}

func saveBackup(cmd *cobra.Command, from *home.Installation, file string) error {
	saved, err := backup.Save(from, file)
	if err != nil {
		return err
	}
	keepFromGit(cmd, file)
	cmd.PrintErr(formatWarnings(saved.Warnings))
	return show(cmd, saved)
}

// backUpFleet fails unless a member confirms that the directory has all changes. It still saves what this machine has,
// unless that would replace a file.
func backUpFleet(c *changer, args []string) error {
	dir, file := scaffold.DirOf(c.as), args[0]
	if c.as == "" || !dir.HasFleet() {
		return badInput{errors.New("a backup needs the directory of rhumb init; run this on that machine, or pass --as DIRECTORY/keys/operator")}
	}
	uncopied := c.copyFileRules(c.cmd.Context())
	all, _, err := c.All(c.cmd.Context())
	if err != nil {
		err = fmt.Errorf("fetch the fleet's keys and routes: %w", err)
	}
	if err = cmp.Or(err, uncopied); err != nil {
		if !home.IsAbsent(file) {
			return fmt.Errorf("%s was not replaced; to save what this machine has, name a new file: %w", file, err)
		}
		return cmp.Or(saveBackup(c.cmd, home.InFleet(dir), file), fmt.Errorf("%s may lack other operators' changes, including revocations: %w", file, err))
	}
	var current []changeset.Change
	for _, versions := range all {
		current = append(current, versions[0])
	}
	if err := backup.RefreshCopy(dir, current); err != nil {
		return err
	}
	return saveBackup(c.cmd, home.InFleet(dir), file)
}
