package access

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file keeps a file from loosening what a command has tightened. The command's change names the setting as held, until a
// file that is at least as strict has been applied.

// restriction is one setting of a key, by its name in a file. A team has those of a key's limits.
type restriction struct {
	setting string
	// confine makes k no looser than limit in this setting, and reports whether that changed k.
	confine func(k, limit *keyring.Key) bool
}

var restrictions = slices.Concat([]restriction{
	allowList("models", func(k *keyring.Key) *[]core.ModelName { return &k.Models }),
	allowList("regions", func(k *keyring.Key) *[]core.RegionID { return &k.Regions }),
	allowList("geographies", func(k *keyring.Key) *[]string { return &k.Geographies }),
	{"providers", func(k, limit *keyring.Key) bool { return intersect(&k.Providers, limit.Providers) }},
	ceiling("rate", func(k *keyring.Key) *float64 { return &k.Rate }),
	ceiling("burst", func(k *keyring.Key) *int { return &k.Burst }),
	restrict("priority", func(k *keyring.Key) *core.Class { return &k.Class }, func(own, limit core.Class) bool { return own > limit }),
	restrict("expires", func(k *keyring.Key) *time.Time { return &k.Expires }, func(own, limit time.Time) bool {
		return !limit.IsZero() && (own.IsZero() || own.After(limit))
	}),
	restrict("disabled", func(k *keyring.Key) *bool { return &k.Disabled }, func(own, limit bool) bool { return limit && !own }),
	// Any other team frees a key of this team's limits, and any other source of users frees it of the users' limits.
	restrict("team", func(k *keyring.Key) *string { return &k.Team }, differsFromSet),
	restrict("user_from", func(k *keyring.Key) *string { return &k.UserFrom }, differsFromSet),
},
	ceilings("limits.", func(k *keyring.Key) *quota.Limits { return &k.Limits }),
	ceilings("user_limits.", func(k *keyring.Key) *quota.Limits { return &k.UserLimits }),
)

func differsFromSet(own, limit string) bool { return limit != "" && own != limit }

func restrict[T any](setting string, field func(*keyring.Key) *T, isLooser func(own, limit T) bool) restriction {
	return restriction{setting, func(k, limit *keyring.Key) bool {
		if !isLooser(*field(k), *field(limit)) {
			return false
		}
		*field(k) = *field(limit)
		return true
	}}
}

// ceiling returns the restriction of a number for which 0 means no limit.
func ceiling[T cmp.Ordered](setting string, field func(*keyring.Key) *T) restriction {
	var none T
	return restrict(setting, field, func(own, limit T) bool { return limit != none && (own == none || own > limit) })
}

func ceilings(prefix string, of func(*keyring.Key) *quota.Limits) []restriction {
	return []restriction{
		ceiling(prefix+"requests_per_minute", func(k *keyring.Key) *int64 { return &of(k).RequestsPerMinute }),
		ceiling(prefix+"concurrent_streams", func(k *keyring.Key) *int64 { return &of(k).ConcurrentStreams }),
		ceiling(prefix+"tokens_per_minute", func(k *keyring.Key) *int64 { return &of(k).TokensPerMinute }),
		ceiling(prefix+"tokens_per_day", func(k *keyring.Key) *int64 { return &of(k).TokensPerDay }),
		ceiling(prefix+"tokens_per_month", func(k *keyring.Key) *int64 { return &of(k).TokensPerMonth }),
		ceiling(prefix+"budget", func(k *keyring.Key) *usage.Money { return &of(k).Budget }),
	}
}

// allowList returns the restriction of a list that allows everything if it is empty.
func allowList[T comparable](setting string, field func(*keyring.Key) *[]T) restriction {
	return restriction{setting, func(k, limit *keyring.Key) bool {
		own, allowed := field(k), *field(limit)
		if len(allowed) == 0 {
			return false
		}
		changed := intersect(own, allowed)
		if len(*own) == 0 {
			*own = allowed
			return true
		}
		return changed
	}}
}

// intersect replaces a list by its allowed items, and reports whether it had others.
func intersect[T comparable](list *[]T, allowed []T) bool {
	had := len(*list)
	*list = slices.DeleteFunc(slices.Clone(*list), func(item T) bool { return !slices.Contains(allowed, item) })
	return len(*list) < had
}

// asKey returns the restrictions of a key or a team.
func asKey(record any) (k keyring.Key, ok bool) {
	if team, isTeam := record.(budget.Team); isTeam {
		return keyring.Key{Limits: team.Limits}, true
	}
	k, ok = record.(keyring.Key)
	return k, ok
}

// HeldAfter returns the held settings after a command has replaced current, which may be nil, by a record.
func HeldAfter(current *changeset.Change, record any) (held []string) {
	after, ok := asKey(record)
	// Nothing is known of a key that was only in a file, so all its restrictions count as new.
	var before keyring.Key
	switch {
	case !ok:
		return nil
	case current != nil && len(current.Record) > 0:
		old, _ := readRecord(current) // the command has read it
		before, _ = asKey(old)
		held = current.Held
	case !after.FromFile:
		return nil
	}
	for _, r := range restrictions {
		if r.confine(&before, &after) {
			held = union(slices.Clone(held), []string{r.setting})
		}
	}
	return held
}

// KeepHeld returns a file's record of a key or team, made no looser than the stored one in the held settings. It also returns the
// settings that it had to change, which stay held.
func KeepHeld(record, stored any, held []string) (kept any, stillHeld []string) {
	k, ok := asKey(record)
	limit, exists := asKey(stored)
	if !ok || !exists {
		return record, nil
	}
	for _, r := range restrictions {
		if slices.Contains(held, r.setting) && r.confine(&k, &limit) {
			stillHeld = append(stillHeld, r.setting)
		}
	}
	slices.Sort(stillHeld)
	if team, isTeam := record.(budget.Team); isTeam {
		team.Limits = k.Limits
		return team, stillHeld
	}
	return k, stillHeld
}
