package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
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
		RunE: t.either(func(c *changer, args []string) error {
			return rotateFleetKey(c, args[0], until)
		}, func(f keysFile, args []string) error {
			return rotateFileKey(f, args[0], until)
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

func rotateFileKey(f keysFile, id string, until time.Time) error {
	pepper, err := config.ReadPepper(f.Pepper)
	if err != nil {
		return badInput{fmt.Errorf("read the pepper of %s: %w", f.name(), err)}
	}
	out := apiKey{ID: id}
	err = keysfile.Update(f.Keys, id, func(k *keyring.Key) (err error) {
		k.Previous = k.SecretUntil(until)
		out.Token, *k, err = keyring.Make(pepper, *k)
		return err
	})
	if err != nil {
		return badInput{err}
	}
	return f.reportToken(out, describeRotation(id, until))
}

// rotateFleetKey sends the previous secret first, as a record of its own. An agent of release 0.3.0 ignores that, whereas
// it would refuse a key with a new setting.
func rotateFleetKey(c *changer, id string, until time.Time) error {
	var token string
	var old, next keyring.Key
	current, err := c.Current(c.cmd.Context(), gossip.KeyChange, id)
	if err != nil {
		return err
	}
	if old, err = c.currentKey(id, current); err == nil {
		next = old
		next.Previous, next.Unpeppered, next.FromFile = keyring.Secret{}, true, false
		token, next, err = keyring.Make(nil, next)
	}
	if err != nil {
		return badInput{fmt.Errorf("%s: %w", c.cmd.CommandPath(), err)}
	}
	if !until.IsZero() {
		grace := keyring.Grace{Successor: next.Hash, Secret: old.SecretUntil(until)}
		if _, err := c.Change(c.cmd.Context(), gossip.GraceChange, id, func(*gossip.Change) (any, error) { return grace, nil }); err != nil {
			return fmt.Errorf("the key is unchanged: %w", err)
		}
	}
	d, err := c.Change(c.cmd.Context(), gossip.KeyChange, id, func(latest *gossip.Change) (any, error) {
		if k, err := c.currentKey(id, latest); err != nil || k.Digest() != old.Digest() {
			return nil, errors.Join(err, errors.New("another operator has just changed the key; try again"))
		}
		return next, nil
	})
	if err != nil {
		return err
	}
	return c.reportToken(apiKey{ID: id, Token: token, Delivery: d}, describeRotation(id, until))
}
