package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/keylist"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

func newKeysLimit(t *keyTarget) *cobra.Command {
	var f keyFlags
	limited := func(k *keyring.Key) string { return keyList{keylist.Describe(k, time.Now())}.String() }
	cmd := &cobra.Command{
		Use: "limit ID", Short: "Change the limits and permissions of an API key", Args: cobra.ExactArgs(1),
		Long: `Change the settings that the flags name, and keep the token and all others. 0
removes a limit, "all" a list of models, regions or geographies, and "none" the
providers.`,
		Example: "  rhumb keys limit alice --tokens-per-day 10M\n  rhumb keys limit ci --model all",
		RunE: t.either(func(c *changer, args []string) error {
			return updateFleetKey(c, args[0], func(k *keyring.Key) error { return f.update(c.cmd.Flags(), k) }, limited)
		}, func(file keysFile, args []string) error {
			var updated keyring.Key
			if err := keysfile.Update(file.Keys, args[0], func(k *keyring.Key) error {
				err := f.update(file.cmd.Flags(), k)
				updated = *k
				return err
			}); err != nil {
				return badInput{err}
			}
			warnOfUnmatched(file.cmd, routesInFile(file), &updated)
			return file.report(keyChange{ID: args[0], Expires: updated.Expires, result: limited(&updated)})
		}),
	}
	f.add(cmd.Flags())
	return cmd
}

// update copies the settings whose flags were given to k.
func (f *keyFlags) update(flags *pflag.FlagSet, k *keyring.Key) error {
	given, err := f.parse(k.ID, time.Now())
	if err != nil {
		return err
	}
	changed := false
	for name, set := range map[string]func(){
		"model":               func() { k.Models = listUnless("all", given.Models) },
		"region":              func() { k.Regions = listUnless("all", given.Regions) },
		"geography":           func() { k.Geographies = listUnless("all", given.Geographies) },
		"provider":            func() { k.Providers = listUnless("none", given.Providers) },
		"rate":                func() { k.Rate = given.Rate },
		"burst":               func() { k.Burst = given.Burst },
		"requests-per-minute": func() { k.Limits.RequestsPerMinute = given.Limits.RequestsPerMinute },
		"concurrent-streams":  func() { k.Limits.ConcurrentStreams = given.Limits.ConcurrentStreams },
		"tokens-per-minute":   func() { k.Limits.TokensPerMinute = given.Limits.TokensPerMinute },
		"tokens-per-day":      func() { k.Limits.TokensPerDay = given.Limits.TokensPerDay },
		"expires":             func() { k.Expires = given.Expires },
		"priority":            func() { k.Class = given.Class },
	} {
		if flags.Changed(name) {
			changed = true
			set()
		}
	}
	if !changed {
		return errors.New("no setting to change; give one, like --tokens-per-day 5M")
	}
	if _, err := k.Validate(); err != nil {
		return fmt.Errorf("key %q: %w", k.ID, err)
	}
	return nil
}

// listUnless returns names, or nil if they consist of the word that stands for the empty list.
func listUnless[T ~string](empty T, names []T) []T {
	if slices.Equal(names, []T{empty}) {
		return nil
	}
	return names
}
