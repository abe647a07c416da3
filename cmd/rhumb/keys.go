package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// expirySyntax describes the values that parseExpiry accepts.
const expirySyntax = "a duration like 90d or 12h, a date like 2030-01-31, a time like 2030-01-31T18:00:00Z, or never"

func newKeys() *cobra.Command {
	var t keyTarget
	group := newGroup("keys", "Create, list, limit, rotate, disable and revoke API keys")
	group.Long = "Manage API keys.\n\n" + targetHelp
	group.PersistentFlags().StringVar(&t.file, "keys", "", "keys `file` that create adds to and list reads; for other commands, it selects the lone gateway that reads it")
	t.addTargetFlags(group)
	group.AddCommand(newKeysCreate(&t), newKeysList(&t), newKeysLimit(&t), newKeysRotate(&t), newKeysRevoke(&t), newKeysExpire(&t), newKeysImport(&t))
	group.AddCommand(newKeysDisable(&t), newKeysEnable(&t))
	for _, sub := range group.Commands() {
		if sub.Name() == "list" {
			t.addIdentityFlags(sub) // they locate the deployed keys file
		} else {
			t.addSigning(sub)
		}
	}
	return group
}

func newKeysList(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List API keys", Args: cobra.NoArgs,
		Long: `List the API keys that operators have changed, and those of the keys file. In a
fleet, that is the keys.yaml beside the operator's certificate, or else the agents' own.`,
		RunE: t.withKeys(func(ctx context.Context, s store, _ []string) error {
			keys, err := s.Keys(ctx, time.Now())
			if err != nil {
				return err
			}
			return show(s.cmd, keyList(keys))
		}),
	}
}

func newKeysRevoke(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke an API key", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{anyRelease: "true"},
		Long: `Make agents refuse an API key. Responses that are already running finish, and
queued requests get 401. This also applies to a key that a keys file lists. If
this machine's member of a fleet is down, the command tries the others through
their gossip ports.

To revoke the certificate of a member or an operator, use rhumb keygen revoke.`,
		RunE: t.withKeys(func(ctx context.Context, s store, args []string) error {
			r, err := access.RevokeKey(ctx, s, args[0])
			if err != nil {
				return err
			}
			return s.reportKey(keyChange{Revoked: true, result: "revoked " + args[0]}, &r)
		}),
	}
}

func newKeysExpire(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "expire ID WHEN", Short: "Set or remove the expiry time of an API key", Args: cobra.ExactArgs(2),
		Long: `Set the time from which agents refuse an API key. WHEN is a duration like 90d or
12h, a date like 2030-01-31 (the start of that day in UTC), a time like
2030-01-31T18:00:00Z, or never.`,
		RunE: t.withKeys(func(ctx context.Context, s store, args []string) error {
			expires, err := parseExpiry(args[1], time.Now())
			if err != nil {
				return badInput{err}
			}
			r, err := access.ExpireKey(ctx, s, args[0], expires)
			if err != nil {
				return err
			}
			return s.reportKey(keyChange{result: fmt.Sprintf("set the expiry of %s to %s", args[0], formatExpiry(expires))}, &r)
		}),
	}
}

// parseExpiry returns the expiry time that text describes, or the zero time for "never".
func parseExpiry(text string, now time.Time) (time.Time, error) {
	if text == "never" {
		return time.Time{}, nil
	}
	if t, ok := keysfile.ParseExpiry(text); ok {
		return t, nil
	}
	if d, ok := userfile.ParseDuration(text); ok && d >= 0 {
		return now.Add(d).UTC().Truncate(time.Second), nil
	}
	return time.Time{}, fmt.Errorf("%q is not an expiry time; write %s", text, expirySyntax)
}

// allowedRegions describes the regions that may serve the key.
func allowedRegions(k *keylist.Key) string {
	text := joinOr(k.Regions, "all")
	if len(k.Geographies) > 0 {
		text += " in " + strings.Join(k.Geographies, ",")
	}
	return text
}

// keyList is the output of rhumb keys list.
type keyList []keylist.Key

// String formats a table with one row per key.
func (all keyList) String() string {
	if len(all) == 0 {
		return "there are no keys"
	}
	header := "ID\tSTATE\tEXPIRES\tMODELS\tREGIONS\tPRIORITY\tLIMITS"
	hasProviders := slices.ContainsFunc(all, func(k keylist.Key) bool { return len(k.Providers) > 0 })
	if hasProviders {
		header += "\tPROVIDERS"
	}
	hasTeams := slices.ContainsFunc(all, func(k keylist.Key) bool { return k.Team != "" })
	if hasTeams {
		header += "\tTEAM"
	}
	hasUsers := slices.ContainsFunc(all, func(k keylist.Key) bool { return k.UserFrom != "" })
	if hasUsers {
		header += "\tUSER FROM\tUSER LIMITS"
	}
	if all[0].Source != "" {
		header += "\tSOURCE"
	}
	return textTable(header, all, func(k keylist.Key) []any {
		cells := []any{k.ID, k.State, formatExpiry(k.Expires), joinOr(k.Models, "all"), allowedRegions(&k), k.Priority, formatLimits(k.Limits)}
		if k.Priority == "" { // the key has no readable settings
			cells = []any{k.ID, k.State, "", "", "", "", ""}
		}
		if hasProviders {
			cells = append(cells, joinOr(k.Providers, "none"))
		}
		if hasTeams {
			cells = append(cells, printable(cmp.Or(k.Team, noValue)))
		}
		if hasUsers {
			cells = append(cells, printable(cmp.Or(k.UserFrom, noValue)), formatLimits(k.UserLimits))
		}
		if operator, isChanged := strings.CutPrefix(k.Source, "operator "); isChanged {
			cells = append(cells, "changed by "+operator)
		} else if k.Source != "" {
			cells = append(cells, k.Source)
		}
		return cells
	})
}

// joinOr joins printable forms of names with commas, or returns empty if there are none.
func joinOr[T ~string](names []T, empty string) string {
	return cmp.Or(strings.Join(mapSlice(names, printable), ","), empty)
}

// printable quotes a name that has unprintable characters, which could otherwise control the terminal.
func printable[T ~string](name T) string {
	if strings.ContainsFunc(string(name), func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(string(name))
	}
	return string(name)
}

func formatExpiry(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Format(time.RFC3339)
}
