package usage

import (
	"cmp"
	"slices"
	"time"
)

// Limits is the response to GET /api/v1/limits.
type Limits struct {
	Keys  []KeyLimits `json:"keys"`            // those refused today, and those with fleet-wide limits that were used today or have used a monthly one; fullest first
	Teams []KeyLimits `json:"teams,omitempty"` // fullest first; their key is empty
	Users []KeyLimits `json:"users,omitempty"` // the users that were refused today, or the one that the query names; fullest first
	// RefusedSince is set if an agent has started today, to the latest start. Its earlier refusals are not counted.
	RefusedSince time.Time `json:"refused_since,omitzero"`
	// Warnings name the agents that were not read.
	Warnings []string `json:"warnings,omitempty"`
}

// KeyLimits is a key's, a team's or a user's use of its fleet-wide limits.
type KeyLimits struct {
	Key     string  `json:"key"`
	Team    string  `json:"team,omitempty"`
	User    string  `json:"user,omitempty"`
	Limits  []Limit `json:"limits"`
	Refused int64   `json:"refused"`           // requests that exceeded a limit today (UTC)
	Waiting int64   `json:"waiting,omitempty"` // requests in the queue that wait for one of these limits
}

// Limit is the state of one limit. The numbers of a budget are in billionths of the currency unit.
type Limit struct {
	Name  string `json:"name"` // as in a keys file, such as tokens_per_day
	Used  int64  `json:"used"`
	Limit int64  `json:"limit"`
}

// SelectKeys returns the keys that are closest to a limit, up to f.Limit. It reuses the memory of all.
func (f Filter) SelectKeys(all []KeyLimits) []KeyLimits {
	fullness := func(k KeyLimits) (most float64) {
		for _, l := range k.Limits {
			most = max(most, float64(l.Used)/float64(max(1, l.Limit)))
		}
		return most
	}
	slices.SortFunc(all, func(a, b KeyLimits) int {
		return cmp.Or(cmp.Compare(fullness(b), fullness(a)), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Team, b.Team), cmp.Compare(a.User, b.User))
	})
	return all[:min(len(all), f.Limit)]
}
