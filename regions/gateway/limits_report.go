package gateway

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/agent/requestlog"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
)

// Limits returns the fleet's use of the limits of the keys with the given IDs, of those that have used a monthly limit,
// and of those that the gateway has refused today or knows from tokens. It skips keys that are no longer accepted, and
// those with neither fleet-wide limits nor refusals.
func (g *Gateway) Limits(f usage.Filter, ids []string) []usage.KeyLimits {
	return f.SelectKeys(g.keyLimits(f.Key, ids, g.accounts.Used))
}

// RefusedSince returns when the gateway began to count refusals if that was today, and otherwise the zero time.
func (g *Gateway) RefusedSince() time.Time {
	if g.started.Before(g.opts.Now().Truncate(24 * time.Hour)) {
		return time.Time{}
	}
	return g.started.UTC()
}

// keyLimits is like [Gateway.Limits] for the limits that used returns, in any order. only, if set, selects one key.
func (g *Gateway) keyLimits(only string, ids []string, used func(time.Time, accounts.Account) []usage.Limit) []usage.KeyLimits {
	now := g.opts.Now()
	policy := g.policy.Load()
	out := []usage.KeyLimits{}
	noted := g.limitedKeys.Today(now)
	if policy.keys == nil {
		return out
	}
	ids = slices.AppendSeq(slices.Concat(ids, g.spenders(now, policy.keys)), maps.Keys(noted))
	waiting := g.waiting.all()
	for a := range waiting {
		if !a.IsTeam {
			ids = append(ids, a.Name)
		}
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		key := policy.keys.Named(id)
		if isSubject(id) {
			key = &keyring.Key{Limits: noted[id].Limits}
		}
		if isWanted := only == "" || only == id; !isWanted || key == nil {
			continue
		}
		waits := waiting[budget.Account{Name: id}]
		if limits := used(now, accounts.Account{Name: id, Limits: key.Limits}); len(limits) > 0 || noted[id].Refused+waits > 0 {
			limits = append([]usage.Limit{}, limits...) // never null in JSON
			out = append(out, usage.KeyLimits{Key: id, Team: key.Team, Refused: noted[id].Refused, Waiting: waits, Limits: limits})
		}
	}
	return out
}

// spenders returns the IDs of the keys that have used some of a monthly limit.
func (g *Gateway) spenders(now time.Time, keys *keyring.Ring) (ids []string) {
	if g.opts.Months.Stats().Counters == 0 {
		return nil
	}
	for id := range keys.IDs() {
		limits := g.accounts.UsedThisMonth(now, accounts.Account{Name: id, Limits: keys.Named(id).Limits})
		if slices.ContainsFunc(limits, func(l usage.Limit) bool { return l.Used > 0 }) {
			ids = append(ids, id)
		}
	}
	return ids
}

// TeamLimits returns the fleet's use of the limits of all teams, or of the team of the key that f names.
func (g *Gateway) TeamLimits(f usage.Filter) []usage.KeyLimits {
	now := g.opts.Now()
	policy := g.policy.Load()
	var out []usage.KeyLimits
	var selected tariff
	if policy.keys != nil {
		selected.key = policy.keys.Named(f.Key)
	}
	noted, waiting := g.limitedTeams.Today(now), g.waiting.all()
	for name, team := range policy.book.Teams {
		if f.Key == "" || selected.team() == name {
			limits := g.accounts.Used(now, accounts.Account{Name: name, IsTeam: true, Limits: team.Limits})
			waits := waiting[budget.Account{Name: name, IsTeam: true}]
			out = append(out, usage.KeyLimits{Team: name, Refused: noted[name].Refused, Waiting: waits, Limits: limits})
		}
	}
	return f.SelectKeys(out)
}

const userSeparator = "\x00" // which no key's ID has

func userID(key, user string) string { return key + userSeparator + user }

// UserLimits returns the fleet's use of the limits of the users that the gateway has refused today or that wait, and of the user that
// f names together with a key. isComplete is false if the gateway has refused more users than it can note.
func (g *Gateway) UserLimits(f usage.Filter) (users []usage.KeyLimits, isComplete bool) {
	now := g.opts.Now()
	keys := g.policy.Load().keys
	if keys == nil {
		return nil, true
	}
	noted := g.limitedUsers.Today(now)
	isComplete = len(noted) < requestlog.MaxKeys
	waiting := g.waiting.all()
	for _, a := range append(slices.Collect(maps.Keys(waiting)), budget.Account{Name: f.Key, User: f.User}) {
		if id := userID(a.Name, a.User); a.Name != "" && a.User != "" {
			noted[id] = requestlog.Key{Refused: noted[id].Refused}
		}
	}
	for id, note := range noted {
		keyID, user, _ := strings.Cut(id, userSeparator)
		isWanted := (f.Key == "" || f.Key == keyID) && (f.User == "" || f.User == user)
		if key := keys.Named(keyID); isWanted && limitsUsers(key) {
			limits := g.accounts.Used(now, accounts.Account{Name: keyID, User: user, Limits: key.UserLimits})
			waits := waiting[budget.Account{Name: keyID, User: user}]
			users = append(users, usage.KeyLimits{Key: keyID, User: user, Refused: note.Refused, Waiting: waits, Limits: limits})
		}
	}
	return f.SelectKeys(users), isComplete
}
