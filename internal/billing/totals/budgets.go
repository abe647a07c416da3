package totals

import (
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// spending is an account's usage in a month.
type spending struct {
	recorded  usage.Money
	hasBudget bool
	budget.Adjustment
}

// AdjustBudgets enters what corrections change in this month's totals in a monthly ledger.
func AdjustBudgets(store *Store, months *quota.Ledger, clock func() time.Time) {
	now := clock().UTC()
	terms := store.Terms()
	// An agent that is cut off may go on using a price that was corrected last month.
	isRecent := func(c budget.Correction) bool { return c.Made >= firstOfMonth(now, -1) }
	if !slices.ContainsFunc(terms.Corrections, isRecent) {
		return
	}
	bill := budget.NewBill(terms)
	all := map[budget.Account]*spending{}
	month := usage.Query{Since: firstOfMonth(now, 0), Until: now.Format(time.DateOnly)}
	store.Scan(month, nil, func(row *usage.Row, lot *usage.Lot) { // reports name the gaps
		change := bill.Add(row, lot).Adjustment
		add := func(a budget.Account, hasBudget bool) {
			if a.Name == "" {
				return
			}
			s := all[a]
			if s == nil {
				s = new(spending)
				a.Name, a.User = strings.Clone(a.Name), strings.Clone(a.User) // they are part of a whole sheet
				all[a] = s
			}
			*s = spending{s.recorded.Plus(row.Cost), s.hasBudget || hasBudget, s.Plus(change)}
		}
		add(budget.Account{Name: row.Key}, lot.KeyBudget)
		add(budget.Account{Name: row.Team, IsTeam: true}, lot.TeamBudget)
		if lot.UserBudget {
			add(budget.UserAccount(row.Key, row.User).CountedAs(months, clock()), true)
		} else {
			add(namedUserOf(row), false) // it may get a budget later
		}
	})
	for account, s := range all {
		if later := clock().UTC(); later.Month() == now.Month() && (s.hasBudget || months.Has(account.Room())) {
			account.Adjust(months, later, s.recorded, s.Adjustment)
		}
	}
}

// firstOfMonth returns the first day of the month that is so many months after that of now.
func firstOfMonth(now time.Time, months time.Month) string {
	year, month, _ := now.UTC().Date()
	return time.Date(year, month+months, 1, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
}
