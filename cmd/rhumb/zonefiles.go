package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// copyZoneFiles saves the rules in the director's files among the fleet's changes, where they outlast any machine.
func (c *changer) copyZoneFiles(ctx context.Context) error {
	noSigner := c.loadSigner() // which matters only if there is something to copy
	if err := c.CopyZoneFiles(ctx, noSigner); err != nil {
		return fmt.Errorf("copy the names, policies and networks in the director's files: %w", err)
	}
	return nil
}

// copyZoneFilesOf does that for a command that has no admin flags, and that must work while no director does.
func copyZoneFilesOf(cmd *cobra.Command, dir scaffold.Dir) {
	const patience = 10 * time.Second
	ctx, cancel := context.WithTimeout(cmd.Context(), patience)
	defer cancel()
	f := &changeFlags{issuer: issuer{as: dir.Keys().Operator(), fleet: dir.Keys().FleetCert()}}
	c := &changer{changeFlags: f, cmd: cmd, Store: new(fleetstore.Store)}
	c.Keep = c.keepOrWarn
	director := adminclient.Options{Address: cmp.Or(os.Getenv(adminVariable), defaultAdminAddr)}
	_, err := applyContext(cmd, &director)
	if err == nil {
		c.Client, err = adminclient.New(director)
	}
	if err == nil {
		err = c.copyZoneFiles(ctx)
	}
	if err != nil {
		cmd.PrintErrf("warning: a rebuilt director may lack the rules in other directors' files, which rhumb status then reports: %v\n", err)
	}
}
