package main

import (
	"bytes"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func newKeysImport(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE", Short: "Send the keys of a keys file to the fleet", Args: cobra.ExactArgs(1),
		Long: `Send the keys of a keys file to all agents, which must have the file's pepper. IDs
that the fleet has, or has revoked, are skipped. An imported key stays valid when
you remove it from the file; revoke it in the fleet.`,
		Example: "  rhumb keys import keys.yaml",
		RunE:    t.inFleet(importKeys),
	}
}

// checkPepper returns an error if a file's keys are hashed with another pepper than the fleet's. It can tell only if each
// lies beside its keys file, as rhumb init and rhumb keys create put them.
func (c *changer) checkPepper(file string) error {
	fleets, fleetErr := config.ReadPepper(home.PepperBeside(c.as))
	files, fileErr := config.ReadPepper(home.PepperBeside(file))
	switch {
	case fleetErr != nil || fileErr != nil:
		c.cmd.PrintErrf("warning: the keys work only if the agents have the pepper of %s, which cannot be checked here\n", file)
	case !bytes.Equal(fleets, files):
		return fmt.Errorf("the keys in %s are hashed with another pepper than the fleet's, so no agent would accept them; "+
			"create new keys, or start the fleet from them with rhumb init --from-serve", file)
	}
	return nil
}

func importKeys(c *changer, args []string) error {
	keys, err := keysfile.Load(args[0])
	if err != nil {
		return badInput{err}
	}
	if err := c.checkPepper(args[0]); err != nil {
		return badInput{err}
	}
	warnings, err := access.CheckBudgets(c.cmd.Context(), c, keys...)
	if err != nil {
		return err
	}
	c.cmd.PrintErr(terminalWarnings(warnings))
	count, d, err := c.Import(c.cmd.Context(), keys)
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("imported %d keys, and skipped %d that the fleet has or has revoked", count, len(keys)-count), d)
}
