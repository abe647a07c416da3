package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

func newKeysLimit(t *keyTarget) *cobra.Command {
	var f keyFlags
	cmd := &cobra.Command{
		Use: "limit ID", Short: "Change the limits and permissions of an API key", Args: cobra.ExactArgs(1),
		Long: `Change the settings that the flags name, and keep the token and all others. 0
removes a limit, "all" a list of models, regions or geographies, and "none" the
providers, the team, a budget or --user-from.`,
		Example: "  rhumb keys limit alice --tokens-per-day 10M\n  rhumb keys limit ci --model all",
		RunE: t.withKeys(func(ctx context.Context, s store, args []string) error {
			set, err := f.changes(s.cmd.Flags())
			if err != nil {
				return badInput{err}
			}
			r, err := access.LimitKey(ctx, s, args[0], set)
			if err != nil {
				return err
			}
			return s.reportKey(keyChange{result: keyList{keylist.Describe(&r.Key, time.Now())}.String()}, &r)
		}),
	}
	f.add(cmd.Flags())
	return cmd
}

// changes returns a function that copies the settings whose flags were given to a key.
func (f *keyFlags) changes(flags *pflag.FlagSet) (func(*keyring.Key), error) {
	given, err := f.parse("", time.Now())
	if err != nil {
		return nil, err
	}
	setters := map[string]func(*keyring.Key){
		"model":     func(k *keyring.Key) { k.Models = listUnless("all", given.Models) },
		"region":    func(k *keyring.Key) { k.Regions = listUnless("all", given.Regions) },
		"geography": func(k *keyring.Key) { k.Geographies = listUnless("all", given.Geographies) },
		"provider":  func(k *keyring.Key) { k.Providers = listUnless(noValue, given.Providers) },
		"rate":      func(k *keyring.Key) { k.Rate = given.Rate },
		"burst":     func(k *keyring.Key) { k.Burst = given.Burst },
		"team":      func(k *keyring.Key) { k.Team = given.Team },
		"user-from": func(k *keyring.Key) { k.UserFrom = given.UserFrom },
		"expires":   func(k *keyring.Key) { k.Expires = given.Expires },
		"priority":  func(k *keyring.Key) { k.Class = given.Class },
	}
	maps.DeleteFunc(setters, func(name string, _ func(*keyring.Key)) bool { return !flags.Changed(name) })
	for name, set := range limitSetters(flags, ownLimits, given.Limits) {
		setters[name] = func(k *keyring.Key) { set(&k.Limits) }
	}
	for name, set := range limitSetters(flags, userLimits, given.UserLimits) {
		setters[userLimits.prefix+name] = func(k *keyring.Key) { set(&k.UserLimits) }
	}
	if len(setters) == 0 {
		return nil, errors.New("no setting to change; give one, like --tokens-per-day 5M")
	}
	return func(k *keyring.Key) {
		for _, set := range setters {
			set(k)
		}
	}, nil
}

// listUnless returns names, or nil if they consist of the word that stands for the empty list.
func listUnless[T ~string](empty T, names []T) []T {
	if slices.Equal(names, []T{empty}) {
		return nil
	}
	return names
}
