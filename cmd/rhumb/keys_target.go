package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// keyTarget holds the flags that select what rhumb keys works on.
type keyTarget struct {
	changeFlags
	file string
}

// withKeys adapts a command of rhumb keys to cobra's RunE.
func (t *keyTarget) withKeys(do storeCommand) func(*cobra.Command, []string) error {
	return t.unlessFleetIsRequired(do, func(cmd *cobra.Command, args []string) error {
		switch given := cmd.Flags().Changed; {
		case !given("keys"):
		case given("as") || given("admin"):
			return badInput{errors.New("--keys selects a file, and --admin and --as select a fleet; give only one")}
		case t.file == "":
			return badInput{errors.New("--keys is empty; name a file, or leave the flag out")}
		}
		found := findTarget(cmd, home.Selection{Keys: t.file})
		err := t.runOn(found, func(ctx context.Context, s store, args []string) error {
			if found.Keyless {
				cmd.PrintErrf("warning: rhumb %s requires no keys, and is not affected; set agent.auth there\n", found.Command)
			}
			return do(ctx, s, args)
		}, cmd, args)
		if found.Kind == home.Fleet && errors.As(err, new(*url.Error)) {
			return fmt.Errorf("%w; to use a lone gateway instead of the fleet, start it", err)
		}
		return err
	})
}
