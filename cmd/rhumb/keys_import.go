package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func newKeysImport(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE", Short: "Turn the keys of a keys file into signed changes", Args: cobra.ExactArgs(1),
		Long: `Send the keys of a keys file to all agents, which must have the file's pepper. IDs
that the fleet has, or has revoked, are skipped. An imported key stays valid when
you remove it from the file; revoke it in the fleet.`,
		Example: "  rhumb keys import keys.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			// The files are read before the command takes the rights of a gateway's owner.
			keys, err := keysfile.Load(args[0])
			if err != nil {
				return badInput{err}
			}
			pepper, _ := config.ReadPepper(home.PepperBeside(args[0])) // checkPepper warns without one
			return t.withKeys(func(ctx context.Context, s store, _ []string) error {
				if err := checkPepper(s, args[0], pepper, cmp.Or(s.target.Pepper, home.PepperBeside(t.as))); err != nil {
					return badInput{err}
				}
				return importKeys(ctx, s, keys)
			})(cmd, args)
		},
	}
}

// checkPepper returns an error if a file's keys are hashed with another pepper than that of the fleet's file. It can tell only
// if each lies beside its keys file, as rhumb init and rhumb keys create put them.
func checkPepper(s store, file string, pepper []byte, ofFleet string) error {
	fleets, err := config.ReadPepper(ofFleet)
	switch {
	case err != nil && s.fleet.Lone != nil:
		return fmt.Errorf("the keys in %s need their pepper; copy it to %s", file, ofFleet)
	case err != nil || pepper == nil:
		s.cmd.PrintErrf("warning: the keys work only if the agents have the pepper of %s, which cannot be checked here\n", file)
	case !bytes.Equal(fleets, pepper):
		return fmt.Errorf("the keys in %s are hashed with another pepper than the fleet's, so no agent would accept them; "+
			"create new keys, or start the fleet from them with rhumb init --from-serve", file)
	}
	return nil
}

func importKeys(ctx context.Context, s store, keys []keyring.Key) error {
	warnings, err := access.CheckBudgets(ctx, s, keys...)
	if err != nil {
		return err
	}
	s.cmd.PrintErr(terminalWarnings(warnings))
	count, receipt, err := s.fleet.Import(ctx, keys)
	if err != nil {
		return err
	}
	return s.report(fmt.Sprintf("imported %d keys, and skipped %d that the fleet has or has revoked", count, len(keys)-count), receipt)
}
