package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
)

func newKeysDisable(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "disable ID", Aliases: []string{"suspend"}, Short: "Suspend an API key until it is enabled again", Args: cobra.ExactArgs(1),
		Long: `Make agents refuse an API key, but keep its token and settings. The suspension lasts
until rhumb keys enable, or until rhumb apply reads disabled: false.`,
		Example: "  rhumb keys disable alice",
		RunE:    t.withKeys(changeKey(access.DisableKey, "disabled ")),
	}
}

func newKeysEnable(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "enable ID", Aliases: []string{"restore"}, Short: "Restore a disabled or pruned API key", Args: cobra.ExactArgs(1),
		Example: "  rhumb keys enable alice",
		RunE:    t.withKeys(changeKey(access.EnableKey, "enabled ")),
	}
}

func changeKey(change func(context.Context, access.Store, string) (access.KeyResult, error), result string) storeCommand {
	return func(ctx context.Context, s store, args []string) error {
		r, err := change(ctx, s, args[0])
		if err != nil {
			return err
		}
		return s.reportKey(keyChange{result: result + args[0]}, &r)
	}
}
