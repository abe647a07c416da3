package budget

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Account names a key, a team, or one user of a key.
type Account struct {
	Name   string
	IsTeam bool
	User   string // if it is set, Name is the key's
}

// Measure is one of an account's counts. Its value ends the count's ID in a ledger.
type Measure string

// The measures. The first is kept in a daily ledger, and the others in a monthly one.
const (
	DayTokens   Measure = ""
	MonthTokens Measure = "\x00tokens"
	MonthCost   Measure = "\x00money" // as recorded, before corrections
)

// PartsPerToken converts tokens to the amounts of a ledger. Money needs no conversion.
const PartsPerToken = 1000

// Amount returns the one of its arguments that m counts, in the ledger's unit.
func (m Measure) Amount(tokens int64, cost usage.Money) int64 {
	if m == MonthCost {
		return int64(cost)
	}
	return min(tokens, quota.MaxCount) * PartsPerToken
}

func (a Account) idParts(m Measure) [5]string {
	switch {
	case a.IsTeam:
		return [5]string{"\x00team ", a.Name, string(m)} // no key or token has such an ID
	case a.User != "":
		return [5]string{"\x00user ", a.Name, " ", a.User, string(m)}
	default:
		return [5]string{a.Name, string(m)}
	}
}

// IDOf returns the ID of one of the account's counts.
func (a Account) IDOf(m Measure) string {
	p := a.idParts(m)
	return p[0] + p[1] + p[2] + p[3] + p[4]
}

// ID returns the account's ID in a daily ledger.
func (a Account) ID() string { return a.IDOf(DayTokens) }

// MoneyID returns the ID under which a monthly ledger counts the account's recorded costs.
func (a Account) MoneyID() string { return a.IDOf(MonthCost) }

// Spend adds an amount to one of the account's counts.
func (a Account) Spend(l *quota.Ledger, now time.Time, m Measure, amount int64) {
	parts := a.idParts(m)
	l.SpendJoined(now, amount, parts[:]...)
}

func (a Account) refundID() string { return a.ID() + "\x00refund" }

func (a Account) rechargeID() string { return a.ID() + "\x00recharge" }

// Adjustment holds the sums of the costs that corrections have replaced, and of those that they have set. Unlike their
// difference, both only grow as usage and corrections become known, so of two versions the higher is the better.
type Adjustment struct{ Refund, Recharge usage.Money }

// Plus returns the sum of two adjustments.
func (a Adjustment) Plus(b Adjustment) Adjustment {
	return Adjustment{a.Refund.Plus(b.Refund), a.Recharge.Plus(b.Recharge)}
}

// Adjust enters the month's adjustment of an account in a ledger. Any member may do so, any number of times. recorded is the
// account's cost in the same totals, before corrections. What the ledger lacks of that, as after a crash, is not refunded.
func (a Account) Adjust(months *quota.Ledger, now time.Time, recorded usage.Money, by Adjustment) {
	counted, _ := months.Balance(now, a.MoneyID())
	uncounted := max(0, int64(recorded)-counted)
	months.Raise(now, a.refundID(), int64(by.Refund)-uncounted)
	months.Raise(now, a.rechargeID(), int64(by.Recharge))
}

// MaxCounted is the recorded cost at which an account's count for the month stops rising, and so can no longer be lowered.
const MaxCounted = quota.MaxCount * (Unit / million)

// Balance is like [quota.Ledger.Balance] for the account's budget, after corrections.
func (a Account) Balance(months *quota.Ledger, now time.Time) (spent, reserved int64) {
	spent, reserved = months.Balance(now, a.MoneyID())
	if spent >= int64(MaxCounted) {
		return spent, reserved
	}
	change := months.Highest(now, a.rechargeID()) - months.Highest(now, a.refundID())
	return max(0, spent+min(change, int64(MaxCounted))), reserved
}

// String returns a name such as "team research".
func (a Account) String() string {
	if a.IsTeam {
		return "team " + a.Name
	}
	return "key " + a.Name
}

// Spent names the teams and keys that have used up their budgets.
func Spent(all usage.Limits) []string { return UsedUp(all, "budget") }

// UsedUp names the teams and keys that have used up their limit of the given name.
func UsedUp(all usage.Limits, name string) (accounts []string) {
	isSpent := func(l usage.Limit) bool { return l.Name == name && l.Used >= l.Limit }
	for _, k := range slices.Concat(all.Teams, all.Keys) {
		if slices.ContainsFunc(k.Limits, isSpent) {
			accounts = append(accounts, Account{Name: cmp.Or(k.Key, k.Team), IsTeam: k.Key == ""}.String())
		}
	}
	return accounts
}
