package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
)

func newKeysRotate(t *keyTarget) *cobra.Command {
	var grace time.Duration
	var until time.Time
	cmd := &cobra.Command{
		Use: "rotate ID", Short: "Give an API key a new token", Args: cobra.ExactArgs(1),
		Long: `Give an API key a new token, and print it once. The key keeps its settings, counts,
usage and stored responses. The previous token works until --grace has passed, and
any earlier one ends at once.`,
		Example: "  rhumb keys rotate alice --grace 7d",
		PreRunE: func(*cobra.Command, []string) error {
			if grace < 0 {
				return badInput{fmt.Errorf("--grace %v: write a duration like 1h or 7d", grace)}
			}
			if grace > 0 {
				until = time.Now().Add(grace).UTC().Truncate(time.Second)
			}
			return nil
		},
		RunE: t.withKeys(func(ctx context.Context, s store, args []string) error {
			r, err := access.RotateKey(ctx, s, args[0], until)
			if err != nil {
				return err
			}
			return s.reportToken(apiKey{}, describeRotation(args[0], until), &r)
		}),
	}
	cmd.Flags().DurationVar(&grace, "grace", 0, "`duration` for which the previous token still works")
	return cmd
}

func describeRotation(id string, until time.Time) string {
	if until.IsZero() {
		return fmt.Sprintf("rotated %s, and ended its previous token", id)
	}
	return fmt.Sprintf("rotated %s; its previous token works until %s, and any earlier one has ended", id, formatExpiry(until))
}
