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

	admitting sync.Mutex // held from the first check of a request until it is counted
	enrolling sync.Mutex
}

// enroll replaces a user's account by the shared one if the key has too many users.
func (l *Ledgers) enroll(now time.Time, a *Account) {
	if a.User == "" {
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

// Grant is an admitted request's share of its accounts. It is not safe for concurrent use.
type Grant struct {
	parts []*quota.Grant
	// The first short parts count the minute and day. The others reserve the month at price.
	short int
	price budget.Price

	ledgers   *Ledgers
	unlimited [2]budget.Account // the key and the team, if no part counts their day
}

// Admit checks a request against all limits of its payer, and counts it only if it is within them. price is the highest
// that it can meet. The grant is nil if the request is stopped; otherwise the caller must call [Grant.End].
func (l *Ledgers) Admit(now time.Time, p Payer, size quota.Size, price budget.Price) (*Grant, Decision) {
	l.enroll(now, &p.User)
	return l.admit(now, p, size, price)
}

func (l *Ledgers) admit(now time.Time, p Payer, size quota.Size, price budget.Price) (*Grant, Decision) {
	l.admitting.Lock()
	defer l.admitting.Unlock()
	d := l.checkMonths(now, p)
	if d.Exceeded != "" {
		return nil, d
	}
	order := p.all()
	for i := 1; i < len(order); i++ {
		if a := order[i]; a.hasShortLimits() && !l.Days.Allows(now, a.id(), a.Limits, size) {
			order[0], order[i] = a, order[0] // so that it refuses before another counts
		}
	}
	g := &Grant{ledgers: l}
	for i, a := range [...]*Account{&p.Key, &p.Team} {
		if !a.hasShortLimits() {
			g.unlimited[i] = a.named()
		}
	}
	for _, a := range order {
		if !a.hasShortLimits() {
			continue
		}
		part, verdict := l.Days.Admit(now, a.id(), a.Limits, size)
		if part == nil {
			g.End(now)
			return nil, a.overLimit(verdict)
		}
		g.parts = append(g.parts, part)
		d.Requests, d.Tokens = tighter(d.Requests, verdict.Requests), tighter(d.Tokens, verdict.Tokens)
	}
	g.short = len(g.parts)
	g.reserveMonths(now, p, size, price)
	return g, d
}

func (g *Grant) reserveMonths(now time.Time, p Payer, size quota.Size, price budget.Price) {
	g.price = price
	for m := range p.monthlyLimits {
		most := func(input, output int64) int64 { return m.Amount(input+output, price.Most(input, output)) }
		g.parts = append(g.parts, g.ledgers.Months.Reserve(now, m.id(), m.limit(), size, most))
	}
}

// Raise lets a request that has not started meet a higher price, and reports whether its payer's budgets allow that. It
// does not count the request again.
func (g *Grant) Raise(now time.Time, p Payer, size quota.Size, price budget.Price) bool {
	if price = price.Max(g.price); price == g.price || !p.HasBudget() {
		return true
	}
	l := g.ledgers
	l.enroll(now, &p.User)
	l.admitting.Lock()
	defer l.admitting.Unlock()
	for _, part := range g.parts[g.short:] {
		part.End(now)
	}
	g.parts = g.parts[:g.short]
	isAllowed := l.checkMonths(now, p).Exceeded == ""
	if !isAllowed {
		price = g.price
	}
	g.reserveMonths(now, p, size, price)
	return isAllowed
}

// AdmitFree is like [Ledgers.Admit] for a request that the caller keeps from costing anything. Budgets do not stop it.
func (l *Ledgers) AdmitFree(now time.Time, p Payer, size quota.Size) (*Grant, Decision) {
	l.enroll(now, &p.User) // while its budget still selects the ledger
	p.User.Limits.Budget = 0
	p.Key.Limits.Budget = 0
	p.Team.Limits.Budget = 0
	g, d := l.admit(now, p, size, budget.Price{})
	d.OnlyFree = true
	return g, d
}

// checkMonths applies [quota.CheckPeriod] to each monthly limit.
func (l *Ledgers) checkMonths(now time.Time, p Payer) (d Decision) {
	for m := range p.monthlyLimits {
		spent, reserved := m.balance(l.Months, now)
		switch why := quota.CheckPeriod(m.limit(), spent, reserved, Spent); {
		case why == Spent:
			return m.spent(now)
		case why == quota.Reserved && d.Exceeded == "":
			d = m.account.reserved(m.describe())
		}
	}
	return d
}

// CountsAll reports whether the ledgers have room to count for keys and teams without limits.
func (l *Ledgers) CountsAll() bool { return !l.Days.IsCrowded() && !l.Months.IsCrowded() }

// Bill adds a record's tokens and cost to the payer's month. Call it before the request's reservation ends.
func (l *Ledgers) Bill(now time.Time, p Payer, rec *usage.Record) {
	if p == (Payer{}) || !nextMonth(rec.Time).After(now) { // a record that arrives late may be on last month's bill
		return
	}
	l.enroll(now, &p.User)
	hasRoom := !l.Months.IsCrowded()
	for _, a := range p.all() {
		isAlwaysCounted := hasRoom && a.Name != "" && a.User == "" // clients can invent any number of users
		for _, m := range a.monthlyLimits() {
			if isAlwaysCounted || m.limit() > 0 {
				a.named().Spend(l.Months, now, m.Measure, m.Amount(rec.Total(), rec.Cost))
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
		g.parts = append(g.parts, l.Months.Reserve(now, m.id(), m.limit(), quota.Size{}, amount))
	}
	return g
}

// Count adds tokens that no grant covers to the payer's minute and day.
func (l *Ledgers) Count(now time.Time, p Payer, tokens int64) {
	l.enroll(now, &p.User)
	for _, a := range p.all() {
		if a.hasShortLimits() {
			l.Days.Charge(now, a.id(), a.Limits, tokens)
		} else {
			l.countUnlimited(now, a.named(), tokens)
		}
	}
}

// countUnlimited adds tokens to the day of a key or team that has no limit in the daily ledger.
func (l *Ledgers) countUnlimited(now time.Time, a budget.Account, tokens int64) {
	if a.Name != "" && a.User == "" && !l.Days.IsCrowded() {
		a.Spend(l.Days, now, budget.DayTokens, budget.DayTokens.Amount(tokens, 0))
	}
}

// Use adds the request's tokens to its minute and day, and ends its reservations.
func (g *Grant) Use(now time.Time, tokens int64) {
	for _, part := range g.parts {
		part.Use(now, tokens)
	}
	for _, a := range g.unlimited {
		g.ledgers.countUnlimited(now, a, tokens)
	}
}

// End marks the request as finished.
func (g *Grant) End(now time.Time) {
	for _, part := range g.parts {
		part.End(now)
	}
}

// Used returns the state of the limits that an account has, without its requests in progress.
func (l *Ledgers) Used(now time.Time, a Account) []usage.Limit {
	return onlySet(slices.Concat(l.usedShortly(now, a), l.usedMonthly(now, a)))
}

// UsedThisMonth is like [Ledgers.Used] for the monthly limits alone.
func (l *Ledgers) UsedThisMonth(now time.Time, a Account) []usage.Limit {
	if !a.IsMonthly() {
		return nil
	}
	return onlySet(l.usedMonthly(now, a))
}

// Counted is like [Ledgers.Used], but includes the day and month of a key or team that has no limit on them.
func (l *Ledgers) Counted(now time.Time, a Account) []usage.Limit {
	if !l.CountsAll() {
		return l.Used(now, a)
	}
	short := l.usedShortly(now, a)
	day := short[len(short)-1]
	return slices.Concat(onlySet(short[:len(short)-1]), []usage.Limit{day}, l.usedMonthly(now, a))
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

func (l *Ledgers) usedMonthly(now time.Time, a Account) []usage.Limit {
	tokens, _ := monthlyLimit{a, budget.MonthTokens}.balance(l.Months, now)
	cost, _ := monthlyLimit{a, budget.MonthCost}.balance(l.Months, now)
	return []usage.Limit{
		{Name: "tokens_per_month", Used: tokens / budget.PartsPerToken, Limit: a.Limits.TokensPerMonth},
		{Name: "budget", Used: cost, Limit: int64(a.Limits.Budget)},
	}
}

func onlySet(limits []usage.Limit) []usage.Limit {
	return slices.DeleteFunc(limits, func(l usage.Limit) bool { return l.Limit == 0 })
}
