package usage

// This file describes how a request was priced, so that its price can be corrected later. Records and totals store
// that description, and package budget interprets it.

// BasisSeparator separates the names in [Basis.Sought]. No name of a price contains it.
const BasisSeparator = "\t"

// Basis says how tokens were priced. It is zero for those that release 0.5.0 or earlier has recorded.
type Basis struct {
	// Sought lists the prices that were looked for, in order, up to the one that applied.
	Sought string `json:"sought,omitempty"`
	// Found is false if none of them was set.
	Found bool `json:"found,omitempty"`
	// Correction is the number of the latest correction to those prices that the cost includes.
	Correction int64 `json:"correction,omitempty"`
	// KeyBudget, TeamBudget and UserBudget name the budgets that the request was under.
	KeyBudget  bool `json:"key_budget,omitempty"`
	TeamBudget bool `json:"team_budget,omitempty"`
	UserBudget bool `json:"user_budget,omitempty"`
	// Counted means that the usage is in all daily and monthly counts of its key and team. Otherwise it is only in those that
	// had a limit, as in release 0.8.0 and earlier.
	Counted bool `json:"counted,omitempty"`
	// UserCounted means the same for the counts of its user.
	UserCounted bool `json:"user_counted,omitempty"`
}

// Lot describes usage that has one basis.
type Lot struct {
	Basis
	// CachedEstimated means that its cached tokens are estimates.
	CachedEstimated bool `json:"cached_estimated,omitempty"`
	// First and Last are the days, in UTC, between which it lies.
	First string `json:"first,omitempty"`
	Last  string `json:"last,omitempty"`
}

// IsRecorded reports whether the basis is known.
func (l *Lot) IsRecorded() bool { return l.Sought != "" }
