package accounts

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Ledgers holds the counts of all accounts. It is safe for concurrent use.
type Ledgers struct {
	Days, Months *quota.Ledger

	admitting sync.Mutex // held from the first check of a request until it is counted or reserved
	enrolling sync.Mutex
}

// enroll replaces a user's account by the shared one if it has limits and the key has too many users.
func (l *Ledgers) enroll(now time.Time, a *Account) {
	if a.User == "" || a.Limits == (quota.Limits{}) {
		return
	}
	longest := l.Days
	if a.IsMonthly() {
		longest = l.Months
	}
	l.enrolling.Lock()
	defer l.enrolling.Unlock()
	a.named().Enroll(longest, now)
	a.User = a.named().CountedAs(longest, now).User
}

// CountsAll reports whether the ledgers have room to count for one kind of account without limits.
func (l *Ledgers) CountsAll(room quota.Room) bool { return l.Days.Has(room) && l.Months.Has(room) }

// Bill adds a record's tokens and cost to the payer's month. Call it before the request's reservation ends.
func (l *Ledgers) Bill(now time.Time, p Payer, rec *usage.Record) {
	if p == (Payer{}) || !nextMonth(rec.Time).After(now) { // a record that arrives late may be on last month's bill
		return
	}
	own := p.named()
	l.enroll(now, &p.User)
	for i, a := range p.all() {
		isAlwaysCounted := a.Name != "" && l.Months.Has(own[i].Room())
		for _, m := range a.monthlyLimits() {
			if amount := m.Amount(rec.Total(), rec.Cost); m.limit() > 0 {
				a.named().Spend(l.Months, now, m.Measure, amount)
			} else if isAlwaysCounted {
				own[i].Spend(l.Months, now, m.Measure, amount)
			}
		}
	}
}

// Hold reserves the tokens and cost of a record that may yet be waived.
func (l *Ledgers) Hold(now time.Time, p Payer, rec *usage.Record) *Grant {
	l.enroll(now, &p.User)
	g := new(Grant)
	for m := range p.monthlyLimits {
		amount := func(_, _ int64) int64 { return m.Amount(rec.Total(), rec.Cost) }
		part, _ := l.Months.Reserve(now, m.id(), m.limit(), quota.Size{}, amount)
		g.months = append(g.months, part)
	}
	return g
}

// Count adds tokens that no grant covers to the payer's minute and day.
func (l *Ledgers) Count(now time.Time, p Payer, tokens int64) {
	own := p.named()
	l.enroll(now, &p.User)
	for i, a := range p.all() {
		if a.hasShortLimits() {
			l.Days.Charge(now, a.id(), a.Limits, tokens)
		} else {
			l.countUnlimited(now, own[i], tokens)
		}
	}
}

// countUnlimited adds tokens to the day of an account that has no limit in the daily ledger.
func (l *Ledgers) countUnlimited(now time.Time, a budget.Account, tokens int64) {
	if a.Name != "" && l.Days.Has(a.Room()) {
		a.Spend(l.Days, now, budget.DayTokens, budget.DayTokens.Amount(tokens, 0))
	}
}

// Used returns the state of the limits that an account has, without its requests in progress.
func (l *Ledgers) Used(now time.Time, a Account) []usage.Limit {
	return append(onlySet(l.usedShortly(now, a)), l.UsedThisMonth(now, a)...)
}

// UsedThisMonth is like [Ledgers.Used] for the monthly limits alone.
func (l *Ledgers) UsedThisMonth(now time.Time, a Account) []usage.Limit {
	var set []usage.Limit
	if a.Limits.TokensPerMonth > 0 {
		set = append(set, l.tokensThisMonth(now, a))
	}
	if a.Limits.Budget > 0 {
		set = append(set, l.costThisMonth(now, a))
	}
	return set
}

// Counted is like [Ledgers.Used], but includes the day and month of a key or team that has no limit on them.
func (l *Ledgers) Counted(now time.Time, a Account) []usage.Limit {
	if !l.CountsAll(a.named().Room()) {
		return l.Used(now, a)
	}
	short := l.usedShortly(now, a)
	day := short[len(short)-1]
	return slices.Concat(onlySet(short[:len(short)-1]), []usage.Limit{day, l.tokensThisMonth(now, a), l.costThisMonth(now, a)})
}

func (l *Ledgers) usedShortly(now time.Time, a Account) []usage.Limit {
	used := l.Days.Used(now, a.id())
	return []usage.Limit{
		{Name: "requests_per_minute", Used: used.RequestsPerMinute, Limit: a.Limits.RequestsPerMinute},
		{Name: "concurrent_streams", Used: used.ConcurrentStreams, Limit: a.Limits.ConcurrentStreams},
		{Name: "tokens_per_minute", Used: used.TokensPerMinute, Limit: a.Limits.TokensPerMinute},
		{Name: "tokens_per_day", Used: used.TokensPerDay, Limit: a.Limits.TokensPerDay},
	}
}

func (l *Ledgers) tokensThisMonth(now time.Time, a Account) usage.Limit {
	tokens, _ := monthlyLimit{a, budget.MonthTokens}.balance(l.Months, now)
	return usage.Limit{Name: "tokens_per_month", Used: tokens / budget.PartsPerToken, Limit: a.Limits.TokensPerMonth}
}

func (l *Ledgers) costThisMonth(now time.Time, a Account) usage.Limit {
	cost, _ := monthlyLimit{a, budget.MonthCost}.balance(l.Months, now)
	return usage.Limit{Name: "budget", Used: cost, Limit: int64(a.Limits.Budget)}
}

func onlySet(limits []usage.Limit) []usage.Limit {
	return slices.DeleteFunc(limits, func(l usage.Limit) bool { return l.Limit == 0 })
}
