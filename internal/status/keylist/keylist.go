// Package keylist describes API keys to operators, in rhumb keys list and the admin API.
package keylist

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// maxListed keeps a [List] within a few megabytes.
const maxListed = 20_000

const disabled = "disabled"

// Pruned is the state of a key that rhumb apply has removed, and that an operator can enable.
const Pruned = "pruned"

// List is the response to GET /api/v1/keys.
type List struct {
	Keys  []Key `json:"keys"`  // the first 20,000 by ID
	Total int   `json:"total"` // including those that are not listed
	// GrantTeams are the teams that the grants of issuers name.
	GrantTeams []string `json:"grant_teams,omitempty"`
	// FileTeams and FilePrices are those of the gateway's policy file.
	FileTeams  map[string]budget.Team  `json:"file_teams,omitempty"`
	FilePrices map[string]budget.Price `json:"file_prices,omitempty"`
	// RegionRules has the rules of each region that has responded.
	RegionRules map[core.RegionID]names.Rules `json:"region_rules,omitempty"`
	Warnings    []string                      `json:"warnings,omitempty"`
}

// SetFileBook sets FileTeams and FilePrices.
func (l *List) SetFileBook(b *budget.Book) {
	l.FileTeams, l.FilePrices = b.Teams, map[string]budget.Price{}
	for item, price := range b.Prices {
		l.FilePrices[item.String()] = price
	}
}

// FileBook returns FileTeams and FilePrices.
func (l *List) FileBook() budget.Book {
	b := budget.Book{Teams: l.FileTeams, Prices: map[budget.Item]budget.Price{}}
	for name, price := range l.FilePrices {
		b.Prices[budget.ParseItem(name)] = price
	}
	return b
}

// Key holds the settings of an API key, without its hashes.
type Key struct {
	ID          string             `json:"id"`
	State       string             `json:"state"` // active, disabled, pruned or expired; in a fleet also revoked or unreadable
	Team        string             `json:"team,omitempty"`
	Expires     time.Time          `json:"expires,omitzero"`
	Models      []core.ModelName   `json:"models,omitempty"`
	Regions     []core.RegionID    `json:"regions,omitempty"`
	Geographies []string           `json:"geographies,omitempty"`
	Providers   []string           `json:"providers,omitempty"`
	Priority    string             `json:"priority"`
	Limits      map[string]float64 `json:"limits,omitempty"`    // by their names in the keys file
	UserFrom    string             `json:"user_from,omitempty"` // body or header:NAME, if the key names its users
	UserLimits  map[string]float64 `json:"user_limits,omitempty"`
	Source      string             `json:"source,omitempty"`    // in a fleet: file, or the operator who last changed the key
	LastUsed    string             `json:"last_used,omitempty"` // the last day with usage, in UTC, as long as totals are kept
}

// Describe returns what operators may see of k.
func Describe(k *keyring.Key, now time.Time) Key {
	info := Key{ID: k.ID, Team: k.Team, State: "active", Expires: k.Expires, Models: k.Models, Regions: k.Regions, Geographies: k.Geographies, Providers: k.Providers, Priority: k.Class.String()}
	switch {
	case k.Pruned:
		info.State = Pruned
	case k.Disabled:
		info.State = disabled
	case k.Expired(now):
		info.State = "expired"
	}
	info.Limits = map[string]float64{
		"rate": k.Rate, "burst": float64(k.Burst),
		"requests_per_minute": float64(k.Limits.RequestsPerMinute), "concurrent_streams": float64(k.Limits.ConcurrentStreams),
		"tokens_per_minute": float64(k.Limits.TokensPerMinute), "tokens_per_day": float64(k.Limits.TokensPerDay),
		"tokens_per_month": float64(k.Limits.TokensPerMonth), "budget": float64(k.Limits.Budget) / float64(budget.Unit),
	}
	maps.DeleteFunc(info.Limits, func(_ string, limit float64) bool { return limit == 0 })
	if k.UserFrom != "" {
		info.UserFrom = k.UserFrom
		info.UserLimits = DescribeLimits(k.UserLimits)
	}
	return info
}

// Settings is the inverse of [Describe]. The key has no hash.
func (info *Key) Settings() keyring.Key {
	class, _ := core.ParseClass(info.Priority) // Describe has written it
	return keyring.Key{
		ID: info.ID, Team: info.Team, Expires: info.Expires, Class: class,
		Disabled: info.State == disabled || info.State == Pruned, Pruned: info.State == Pruned,
		Models: info.Models, Regions: info.Regions, Geographies: info.Geographies, Providers: info.Providers,
		Rate: info.Limits["rate"], Burst: int(info.Limits["burst"]), Limits: limitsOf(info.Limits),
		UserFrom: info.UserFrom, UserLimits: limitsOf(info.UserLimits),
	}
}

func limitsOf(described map[string]float64) quota.Limits {
	return quota.Limits{
		RequestsPerMinute: int64(described["requests_per_minute"]),
		ConcurrentStreams: int64(described["concurrent_streams"]),
		TokensPerMinute:   int64(described["tokens_per_minute"]),
		TokensPerDay:      int64(described["tokens_per_day"]),
		TokensPerMonth:    int64(described["tokens_per_month"]),
		Budget:            usage.Money(math.Round(described["budget"] * float64(budget.Unit))),
	}
}

// DescribeLimits returns the limits that are set, as in [Key].
func DescribeLimits(l quota.Limits) map[string]float64 {
	return Describe(&keyring.Key{Limits: l}, time.Time{}).Limits
}

// Of lists the keys of a ring, which may be nil. If only is not empty, it lists just the key with that ID.
func Of(ring *keyring.Ring, only string, now time.Time) List {
	list := List{Keys: []Key{}}
	if ring == nil {
		return list
	}
	for _, id := range slices.Sorted(ring.IDs()) {
		list.Total++
		if isWanted := only == "" || only == id; isWanted && len(list.Keys) < maxListed {
			list.Keys = append(list.Keys, Describe(ring.Named(id), now))
		}
	}
	return list
}

// SetLastUse advances each key's LastUsed to its last day in the totals.
func (l *List) SetLastUse(store *totals.Store) {
	ids := make([]string, len(l.Keys))
	for i, k := range l.Keys {
		ids[i] = k.ID
	}
	for i, day := range store.LastUse(ids) {
		l.Keys[i].LastUsed = max(l.Keys[i].LastUsed, day)
	}
}
