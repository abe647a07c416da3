package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// keyFlags holds the flags that describe a new API key.
type keyFlags struct {
	key               keyring.Key
	models, regions   []string
	priority, expires string
}

func (f *keyFlags) add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.models, "model", nil, "restrict the key to this `model`; can be repeated (default: all)")
	flags.StringArrayVar(&f.regions, "region", nil, "restrict the key to this `region`; can be repeated (default: all)")
	flags.StringArrayVar(&f.key.Geographies, "geography", nil, "restrict the key to regions with this `label` in their certificate; can be repeated (default: all)")
	flags.StringArrayVar(&f.key.Providers, "provider", nil, "let the hosted provider of this `name` serve the key when the fleet cannot; can be repeated")
	flags.Float64Var(&f.key.Rate, "rate", 0, "sustained limit in `requests` per second at each agent; 0 for no limit")
	flags.IntVar(&f.key.Burst, "burst", 0, "burst size in `requests`; 0 for one second at --rate")
	addLimitFlags(flags, ownLimits, &f.key.Limits)
	flags.Func("user-from", "`place` where requests name their user: header:NAME, body for the API's own field, or none", f.setUserFrom)
	addLimitFlags(flags, userLimits, &f.key.UserLimits)
	flags.Func("team", "`name` of the team whose limits the key shares, or none", f.setTeam)
	flags.StringVar(&f.expires, "expires", "never", "`time` from which the key is refused: "+expirySyntax)
	flags.StringVar(&f.priority, "priority", core.ClassNormal.String(), "default and highest priority `class` of the key's requests: high, normal or low")
}

// setTeam refuses an empty name, which an unset variable would give, because it would free the key from a budget.
func (f *keyFlags) setTeam(name string) error {
	switch name {
	case "":
		return errors.New("name a team, or write none")
	case noValue:
		f.key.Team = ""
		return nil
	}
	f.key.Team = name
	return budget.CheckTeamName(name)
}

func (f *keyFlags) setUserFrom(source string) error {
	if source == noValue {
		f.key.UserFrom = ""
		return nil
	}
	f.key.UserFrom = source
	return usage.CheckUserSource(source)
}

// parse returns the key that the flags describe, which has no hash yet.
func (f *keyFlags) parse(id string, now time.Time) (k keyring.Key, err error) {
	k = f.key
	k.ID, k.Models, k.Regions = id, strict.Names[core.ModelName](f.models), strict.Names[core.RegionID](f.regions)
	var ok bool
	if k.Class, ok = core.ParseClass(f.priority); !ok {
		return k, fmt.Errorf("--priority %s: want high, normal or low", f.priority)
	}
	if k.Expires, err = parseExpiry(f.expires, now); err != nil {
		return k, fmt.Errorf("--expires: %w", err)
	}
	if k.Expired(now) {
		return k, fmt.Errorf("--expires %s: that time has passed", f.expires)
	}
	return k, nil
}

func newKeysCreate(t *keyTarget) *cobra.Command {
	var f keyFlags
	cmd := &cobra.Command{
		Use: "create ID", Short: "Create an API key and print its token", Args: cobra.ExactArgs(1),
		Long: `Create an API key. Its token is printed once, alone on standard output, and is
never stored. ID identifies the key in usage reports, logs and metrics.

With --keys, the key is added to that file. A file's first key also creates the
secret that hashes tokens, in the file "pepper" beside it.`,
		RunE: t.withKeys(func(ctx context.Context, s store, args []string) error {
			k, err := f.parse(args[0], time.Now())
			if err != nil {
				return badInput{err}
			}
			to := s.Store
			if t.file != "" {
				to = keysFileWriter{s}
			}
			r, err := access.CreateKey(ctx, to, k)
			if err != nil {
				return err
			}
			if t.file != "" {
				return s.reportToken(apiKey{Entry: keysfile.Entry(r.Key), File: t.file}, fmt.Sprintf("added %s to %s", k.ID, t.file), &r)
			}
			return s.reportToken(apiKey{}, "created "+k.ID, &r)
		}),
	}
	f.add(cmd.Flags())
	return cmd
}

func keygenKey() *cobra.Command {
	var f keyFlags
	var pepperFile, keysFile string
	cmd := &cobra.Command{
		Use:   "key ID",
		Short: "Generate an API key and its entry for the keys file",
		Long: `Generate an API key. The token is printed once and never stored; the entry for
agent.auth.keys_file contains only its hash. With --keys, the entry is appended
to that file, which is created if needed and which running agents reload
automatically. ID identifies the key in logs and metrics.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			k, err := f.parse(args[0], time.Now())
			if err != nil {
				return badInput{err}
			}
			if _, err := os.Stat(pepperFile); err != nil && !cmd.Flags().Changed("pepper") {
				pepperFile = filepath.Join(filepath.Dir(keysFile), pepperFile)
			}
			key, err := makeKey(k, pepperFile, keysFile)
			if err != nil {
				return badInput{err}
			}
			return show(cmd, key)
		},
	}
	cmd.Flags().StringVar(&pepperFile, "pepper", "pepper", "pepper `file` from rhumb keygen pepper; the default is also looked for beside --keys")
	cmd.Flags().StringVar(&keysFile, "keys", "", "keys `file` to add the entry to")
	f.add(cmd.Flags())
	return cmd
}

// apiKey is the output of rhumb keygen key.
type apiKey struct {
	ID    string `json:"id"`
	Token string `json:"token"`
	Entry string `json:"entry,omitempty"`     // for the keys file
	File  string `json:"keys_file,omitempty"` // set if the entry was appended
	// Delivery is set if the key was sent to a member of a fleet.
	Delivery *access.Delivery `json:"fleet,omitempty"`
	// Applied is set if a gateway outside any fleet has confirmed the key.
	Applied bool `json:"applied,omitempty"`
}

// makeKey generates a key and appends it to keysFile, if that is set.
func makeKey(k keyring.Key, pepperFile, keysFile string) (apiKey, error) {
	pepper, err := config.ReadPepper(pepperFile)
	if err != nil {
		return apiKey{}, fmt.Errorf("--pepper: %w; create one with rhumb keygen pepper", err)
	}
	token, k, err := keyring.Make(pepper, k)
	if err == nil && keysFile != "" {
		err = keysfile.Append(keysFile, k)
	}
	return apiKey{ID: k.ID, Token: token, Entry: keysfile.Entry(k), File: keysFile}, err
}

// String describes the result and the next step.
func (k apiKey) String() string {
	text := fmt.Sprintf("token  %s\nGive this token to the client. It is not stored and cannot be shown again.\n", k.Token)
	if k.File != "" {
		return text + "added to " + k.File
	}
	return text + "Add to the list \"keys\" of the keys file:\n\n" + k.Entry
}
