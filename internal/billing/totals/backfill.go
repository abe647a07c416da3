package totals

import (
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Some usage is on the bill but was counted only toward the limits that it had; see [usage.Basis.Counted]. This file adds the
// rest to the ledgers, so that a new limit includes it.

// Backfill holds the totals of the accounts that have such usage in the current day or month.
type Backfill struct {
	day      string
	accounts map[budget.Account]*[len(measures)]billed
}

var measures = [...]budget.Measure{budget.DayTokens, budget.MonthTokens, budget.MonthCost}

// billed holds the amounts for [quota.Ledger.Backfill]. They are Money for its sum, which cannot overflow.
type billed struct{ all, doubtful usage.Money }

// FindBackfill reads the month's totals. It returns nil if all of that usage has been counted.
func FindBackfill(store *Store, now time.Time) *Backfill {
	b := &Backfill{day: now.UTC().Format(time.DateOnly), accounts: map[budget.Account]*[len(measures)]billed{}}
	month := usage.Query{Since: firstOfMonth(now, 0), Until: b.day}
	store.Scan(month, nil, func(row *usage.Row, lot *usage.Lot) { // reports name the gaps
		for _, a := range accountsOf(row) {
			if a.Name != "" && !isCounted(a, lot) && row.Input+row.Output > 0 && b.accounts[a] == nil {
				a.Name, a.User = strings.Clone(a.Name), strings.Clone(a.User) // they are part of a whole sheet
				b.accounts[a] = new([len(measures)]billed)
			}
		}
	})
	if len(b.accounts) == 0 {
		return nil
	}
	store.Scan(month, nil, b.add)
	return b
}

// accountsOf returns a row's key, team and user. Those that it lacks have no name.
func accountsOf(row *usage.Row) [3]budget.Account {
	return [...]budget.Account{{Name: row.Key}, {Name: row.Team, IsTeam: true}, namedUserOf(row)}
}

// namedUserOf returns the zero value unless the row is that of one user.
func namedUserOf(row *usage.Row) budget.Account {
	if row.User == "" || row.User == usage.OtherUsers {
		return budget.Account{}
	}
	return budget.UserAccount(row.Key, row.User)
}

func isCounted(a budget.Account, lot *usage.Lot) bool {
	if a.User != "" {
		return lot.UserCounted
	}
	return lot.Counted
}

func (b *Backfill) add(row *usage.Row, lot *usage.Lot) {
	for _, a := range accountsOf(row) {
		sums := b.accounts[a]
		for i, m := range measures {
			if sums == nil || m == budget.DayTokens && row.Day != b.day {
				continue
			}
			amount := usage.Money(m.Amount(row.Input+row.Output, row.Cost))
			sums[i].all = sums[i].all.Plus(amount)
			if !isCounted(a, lot) {
				sums[i].doubtful = sums[i].doubtful.Plus(amount)
			}
		}
	}
}

// Enter adds to the ledgers what they lack of the totals. They must have received the counts that were made before the totals
// were read.
func (b *Backfill) Enter(days, months *quota.Ledger, clock func() time.Time) {
	for a, sums := range b.accounts {
		now := clock()
		if now.UTC().Format(time.DateOnly) != b.day {
			return
		}
		for i, m := range measures {
			ledger := months
			if m == budget.DayTokens {
				ledger = days
			}
			ledger.Backfill(now, a.IDOf(m), int64(sums[i].all), int64(sums[i].doubtful), a.Room())
		}
	}
}
