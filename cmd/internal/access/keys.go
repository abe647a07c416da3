package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// KeyResult is a key as an operation has saved it.
type KeyResult struct {
	Key keyring.Key
	// Token is set if the key has a new one. It is stored nowhere.
	Token string
	Receipt
}

// CreateKey adds a key with the settings of k and a new token.
func CreateKey(ctx context.Context, s Store, k keyring.Key) (r KeyResult, err error) {
	// Minting for a keys file may create its pepper, which without keys would look as if they had been lost.
	if _, _, err := keyring.Make(nil, k); err != nil {
		return r, Invalid(err)
	}
	warnings, err := CheckBudgets(ctx, s, k)
	if err != nil {
		return r, err
	}
	r.Token, r.Key, err = s.Mint(k)
	if err != nil {
		return KeyResult{}, err
	}
	r.Receipt, err = s.AddKey(ctx, r.Key)
	if err != nil {
		return KeyResult{}, err
	}
	r.Warnings = slices.Concat(r.Warnings, warnings, unmatchedNames(ctx, s, &r.Key))
	r.Notes = countingNotes(quota.Limits{}, k.Limits, time.Now())
	return r, nil
}

// LimitKey changes some settings of a key, and keeps its token.
func LimitKey(ctx context.Context, s Store, id string, set func(*keyring.Key)) (KeyResult, error) {
	// Only the new settings are checked, so that a key can always be expired or leave its team.
	var given, before keyring.Key
	set(&given)
	warnings, err := CheckBudgets(ctx, s, given)
	if err != nil {
		return KeyResult{}, err
	}
	r, err := updateKey(ctx, s, id, func(k *keyring.Key) error {
		before = *k
		set(k)
		return nil
	})
	if err != nil {
		return r, err
	}
	r.Warnings = slices.Concat(r.Warnings, warnings, unmatchedNames(ctx, s, &r.Key))
	r.Warnings = append(r.Warnings, capWarnings(&before, &r.Key)...)
	if given.Team != "" || hasPeriod(given.Limits) {
		r.Warnings = append(r.Warnings, checkSpent(ctx, s, budget.Account{Name: id})...)
	}
	r.Notes = countingNotes(before.Limits, r.Key.Limits, time.Now())
	if before.Team != "" && before.Team != r.Key.Team {
		r.Notes = append(r.Notes, fmt.Sprintf("%s has left the team %s, which keeps the key's use so far", id, before.Team))
	}
	return r, nil
}

// capWarnings warns of a new cap on concurrent requests that one of the key's users can use up.
func capWarnings(before, after *keyring.Key) []string {
	ofKey := after.Limits.ConcurrentStreams
	ofUser := after.UserLimits.ConcurrentStreams
	isNewCap := ofKey != 0 && ofKey != before.Limits.ConcurrentStreams
	leavesRoom := ofUser != 0 && ofUser < ofKey
	if after.UserFrom == "" || !isNewCap || leavesRoom {
		return nil
	}
	return []string{fmt.Sprintf("one user of %s can use up this limit, and its other users then get 429; "+
		"to cap each user, set a lower --user-concurrent-streams", after.ID)}
}

// EnableKey ends a key's suspension or pruning. It changes nothing if the key's team is missing, as it may be after pruning.
func EnableKey(ctx context.Context, s Store, id string) (KeyResult, error) {
	keys, err := s.Keys(ctx, time.Now())
	if err != nil {
		return KeyResult{}, err
	}
	if i := slices.IndexFunc(keys, func(k keylist.Key) bool { return k.ID == id }); i >= 0 && keys[i].Team != "" {
		if _, err := CheckBudgets(ctx, s, keyring.Key{Team: keys[i].Team}); err != nil {
			return KeyResult{}, fmt.Errorf("%s is unchanged, because it needs its team: %w", id, err)
		}
	}
	return LimitKey(ctx, s, id, func(k *keyring.Key) { k.SetDisabled(false) })
}

// DisableKey suspends a key, and keeps its token.
func DisableKey(ctx context.Context, s Store, id string) (KeyResult, error) {
	return LimitKey(ctx, s, id, func(k *keyring.Key) { k.SetDisabled(true) })
}

// ExpireKey sets the time from which a key is refused. The zero time means never.
func ExpireKey(ctx context.Context, s Store, id string, expires time.Time) (KeyResult, error) {
	return LimitKey(ctx, s, id, func(k *keyring.Key) { k.Expires = expires })
}

// RotateKey gives a key a new token. The previous one works until the given time, or ends at once if that is zero. Any
// earlier one ends at once.
func RotateKey(ctx context.Context, s Store, id string, until time.Time) (KeyResult, error) {
	var token string
	r, err := updateKey(ctx, s, id, func(k *keyring.Key) (err error) {
		k.Previous = k.SecretUntil(until)
		token, *k, err = s.Mint(*k)
		return err
	})
	if err != nil {
		return r, err
	}
	r.Token = token
	if r.Key.Disabled {
		r.Warnings = append(r.Warnings, "the key is disabled, so the new token works only after rhumb keys enable "+id)
	}
	return r, nil
}

// RevokeKey makes gateways refuse all tokens of a key.
func RevokeKey(ctx context.Context, s Store, id string) (KeyResult, error) {
	receipt, err := s.RemoveKey(ctx, id)
	return KeyResult{Key: keyring.Key{ID: id}, Receipt: receipt}, err
}

// updateKey saves the result of update if it is a valid key.
func updateKey(ctx context.Context, s Store, id string, update func(*keyring.Key) error) (KeyResult, error) {
	var updated keyring.Key
	receipt, err := s.UpdateKey(ctx, id, func(k *keyring.Key) error {
		if err := update(k); err != nil {
			return err
		}
		if _, err := k.Validate(); err != nil {
			return fmt.Errorf("key %q: %w", id, err)
		}
		updated = *k
		return nil
	})
	if err != nil {
		return KeyResult{}, err
	}
	return KeyResult{Key: updated, Receipt: receipt}, nil
}

// UnknownUse stands for the last use of a key about which no gateway can tell.
const UnknownUse = "unknown"

// LastUse returns, by key, the last day with recorded usage, or "never". It omits the keys about which it cannot tell.
func LastUse(ctx context.Context, s Store) map[string]string {
	var inEffect keylist.List
	if s.Fetch(ctx, KeysPath, &inEffect) != nil {
		return nil
	}
	days := map[string]string{}
	for _, k := range inEffect.Keys {
		switch isComplete := len(inEffect.Warnings) == 0; {
		case isComplete:
			days[k.ID] = cmp.Or(k.LastUsed, "never")
		case k.LastUsed != "":
			days[k.ID] = k.LastUsed + " or later"
		}
	}
	return days
}
