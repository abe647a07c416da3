package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// copyFileRules saves the rules in the members' files among the fleet's changes, where they outlast any machine.
func (c *changer) copyFileRules(ctx context.Context) error {
	noSigner := c.loadSigner() // which matters only if there is something to copy
	if err := c.CopyFileRules(ctx, noSigner); err != nil {
		return fmt.Errorf("copy the rules in the members' files: %w", err)
	}
	return nil
}

// copyFileRulesOf does that for a command that has no admin flags, and that must work while no director does.
func copyFileRulesOf(cmd *cobra.Command, dir scaffold.Dir) {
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
		err = c.copyFileRules(ctx)
	}
	if err != nil {
		cmd.PrintErrf("warning: a rebuilt machine may lack rules that were written in configuration files since the last backup: %v\n", err)
	}
}

// rulesOfRegions returns the copies of regions' rules among some changes, as the text of their own settings.
func rulesOfRegions(all []scaffold.Region, changes []changeset.Change) (map[string]string, error) {
	texts := map[string]string{}
	for _, c := range changes {
		if c.Kind != changeset.RegionRules || c.Remove {
			continue
		}
		var rules names.Rules
		if err := c.ReadRecord(&rules); err != nil {
			return nil, err
		}
		isGenerated := func(r scaffold.Region) bool {
			return r.Name == c.Name && slices.Equal(rules.OnlyModels, strict.Names[core.ModelName](r.Models))
		}
		if slices.ContainsFunc(all, isGenerated) {
			rules.OnlyModels = nil
		}
		texts[c.Name] = accessfile.FormatRules(rules)
	}
	return texts, nil
}
