package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

func newKeysDisable(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "disable ID", Aliases: []string{"suspend"}, Short: "Suspend an API key until it is enabled again", Args: cobra.ExactArgs(1),
		Long: `Make agents refuse an API key, but keep its token and settings. The suspension lasts
until rhumb keys enable, or until rhumb apply reads disabled: false.`,
		Example: "  rhumb keys disable alice",
		RunE:    t.withKeys(setDisabled(true, "disabled ")),
	}
}

func newKeysEnable(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "enable ID", Aliases: []string{"restore"}, Short: "Restore a disabled or pruned API key", Args: cobra.ExactArgs(1),
		Example: "  rhumb keys enable alice",
		RunE:    t.withKeys(setDisabled(false, "enabled ")),
	}
}

func setDisabled(disabled bool, result string) storeCommand {
	return func(ctx context.Context, s store, args []string) error {
		r, err := access.LimitKey(ctx, s, args[0], func(k *keyring.Key) { k.SetDisabled(disabled) })
		if err != nil {
			return err
		}
		if !disabled && r.Key.Team != "" { // pruning may have removed the team too
			if _, err := access.CheckBudgets(ctx, s, r.Key); err != nil {
				return fmt.Errorf("%s is enabled, but may still be refused: %w", args[0], err)
			}
		}
		return s.reportKey(keyChange{result: result + args[0]}, &r)
	}
}
