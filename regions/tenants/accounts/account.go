// Package accounts admits a request under all limits of its user, its key and that key's team, and charges them afterwards.
//
// Limits per minute and day are kept in one [quota.Ledger] and count the work that a request has caused. Monthly limits
// are kept in another and count what its usage record says, so that they agree with the bill.
//
// The day and month of every key, team and user are counted even without a limit, so that a new one includes past use.
package accounts

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// Account is a key, a team or one user of a key, with its limits.
type Account struct {
	Name   string
	IsTeam bool
	User   string // if it is set, Name is the key's
	Limits quota.Limits
	// Outranked is how many priorities above the request's own can use the account; see [quota.Size].
	Outranked int
}

// sized returns a request's size under the account's limits.
func (a *Account) sized(size quota.Size) quota.Size {
	size.Outranked = a.Outranked
	return size
}

func (a Account) named() budget.Account {
	return budget.Account{Name: a.Name, IsTeam: a.IsTeam, User: a.User}
}

// id returns the account's ID in the ledgers.
func (a Account) id() string { return a.named().ID() }

// IsMonthly reports whether the account has a monthly limit.
func (a Account) IsMonthly() bool { return a.Limits.TokensPerMonth > 0 || a.Limits.Budget > 0 }

// hasShortLimits reports whether the account has any other limit.
func (a Account) hasShortLimits() bool {
	return a.Limits != quota.Limits{TokensPerMonth: a.Limits.TokensPerMonth, Budget: a.Limits.Budget}
}

// Payer holds the accounts of a request. Each may be the zero value.
type Payer struct{ Key, Team, User Account }

// HasBudget reports whether the payer has a limit on money.
func (p Payer) HasBudget() bool {
	return p.Key.Limits.Budget > 0 || p.Team.Limits.Budget > 0 || p.User.Limits.Budget > 0
}

// all returns the payer's accounts.
func (p *Payer) all() [3]*Account { return [...]*Account{&p.Key, &p.Team, &p.User} }

// named returns the names of the payer's accounts, in the same order.
func (p *Payer) named() [3]budget.Account {
	return [...]budget.Account{p.Key.named(), p.Team.named(), p.User.named()}
}

// monthlyLimit is an account's limit on tokens or on money. It need not be set.
type monthlyLimit struct {
	account Account
	budget.Measure
}

func (a Account) monthlyLimits() [2]monthlyLimit {
	return [...]monthlyLimit{{a, budget.MonthCost}, {a, budget.MonthTokens}}
}

// monthlyLimits yields the monthly limits that are set.
func (p *Payer) monthlyLimits(yield func(monthlyLimit) bool) {
	for _, a := range [...]*Account{&p.User, &p.Key, &p.Team} {
		for _, m := range a.monthlyLimits() {
			if m.limit() > 0 && !yield(m) {
				return
			}
		}
	}
}

func (m monthlyLimit) id() string { return m.account.named().IDOf(m.Measure) }

// balance is like [quota.Ledger.Balance], after any corrections of prices.
func (m monthlyLimit) balance(months *quota.Ledger, now time.Time) (spent, reserved int64) {
	if m.Measure == budget.MonthCost {
		return m.account.named().Balance(months, now)
	}
	return months.Balance(now, m.id())
}

func (m monthlyLimit) limit() int64 {
	return m.Amount(m.account.Limits.TokensPerMonth, m.account.Limits.Budget)
}

func (m monthlyLimit) describe() string {
	if m.Measure == budget.MonthCost {
		return fmt.Sprintf("monthly budget of %v", m.account.Limits.Budget)
	}
	return fmt.Sprintf("monthly budget of %d tokens", m.account.Limits.TokensPerMonth)
}

// nextMonth returns the time at which monthly limits start afresh.
func nextMonth(now time.Time) time.Time {
	year, month, _ := now.UTC().Date()
	return time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC)
}
