package accounts

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// Grant is an admitted request's share of its accounts. It counts as one of their requests until [Grant.End], but reserves
// tokens and money only from [Grant.Reserve] to [Grant.Release], so that a waiting request keeps no other from starting. It is
// not safe for concurrent use.
type Grant struct {
	ledgers *Ledgers
	size    quota.Size
	// days counts the minute and day of each account in [Payer.all] that has limits on them.
	days       [3]*quota.Grant
	unlimited  [3]budget.Account // the others
	months     []*quota.Grant
	isReserved bool
}

// Terms are what a request's reservation rests on.
type Terms struct {
	Payer Payer
	// Price is the highest that the request can meet.
	Price budget.Price
	// IsFree means that the caller keeps the request from costing anything. Budgets then do not stop it.
	IsFree bool
}

// settle enrolls the user, and leaves out the budgets of a free request.
func (l *Ledgers) settle(now time.Time, t *Terms) {
	l.enroll(now, &t.Payer.User) // while its budget still selects the ledger
	if t.IsFree {
		t.Price = budget.Price{}
		for _, a := range t.Payer.all() {
			a.Limits.Budget = 0
		}
	}
}

// Admit checks a request against all limits of its payer, and counts it only if it is within them. The grant is nil if the
// request is refused; otherwise the caller must call [Grant.End]. The grant has its reservation unless the decision is
// [quota.Reserved].
func (l *Ledgers) Admit(now time.Time, t Terms, size quota.Size) (*Grant, Decision) {
	g := &Grant{ledgers: l, size: size, unlimited: t.Payer.named()}
	l.settle(now, &t)
	l.admitting.Lock()
	defer l.admitting.Unlock()
	d := g.reserveMonths(now, &t)
	if d.Exceeded == Spent {
		g.End(now)
		return nil, d
	}
	all := t.Payer.all()
	order := [...]int{0, 1, 2}
	for i := 1; i < len(order); i++ {
		if a := all[i]; a.hasShortLimits() && refuses(l.Days.Check(now, a.id(), a.Limits, a.sized(size))) {
			order[0], order[i] = i, order[0] // so that it refuses before another counts
		}
	}
	var requests, tokens quota.Allowance
	for _, i := range order {
		a := all[i]
		if !a.hasShortLimits() {
			continue
		}
		g.unlimited[i] = budget.Account{}
		var verdict quota.Decision
		if g.days[i], verdict = l.Days.AdmitToWait(now, a.id(), a.Limits, a.sized(size)); g.days[i] == nil {
			g.End(now)
			return nil, Decision{Decision: verdict, By: *a}
		}
		if verdict.Exceeded != "" && d.Exceeded == "" {
			d = Decision{Decision: verdict, By: *a}
		}
		requests, tokens = tighter(requests, verdict.Requests), tighter(tokens, verdict.Tokens)
	}
	d.Requests, d.Tokens = requests, tokens
	g.conclude(now, &d)
	return g, d
}

func refuses(why quota.Reason) bool { return why != "" && why != quota.Reserved }

// IsReserved reports whether the request may start.
func (g *Grant) IsReserved() bool { return g.isReserved }

// Reserve reserves the most that a request without a reservation can use, unless a limit has no room for that. The request
// should then wait and try again, unless [Decision.IsFinal].
func (g *Grant) Reserve(now time.Time, t Terms) Decision {
	l := g.ledgers
	l.settle(now, &t)
	l.admitting.Lock()
	defer l.admitting.Unlock()
	d := g.reserveMonths(now, &t)
	for i, a := range t.Payer.all() {
		if g.days[i] == nil || d.IsFinal() {
			continue
		}
		if next := (Decision{Decision: g.days[i].Reserve(now, a.Limits), By: *a}); next.IsFinal() || next.Exceeded != "" && d.Exceeded == "" {
			d = next
		}
	}
	g.conclude(now, &d)
	return d
}

// reserveMonths reserves the request's share of each monthly limit, and applies [quota.CheckPeriod] to each.
func (g *Grant) reserveMonths(now time.Time, t *Terms) (d Decision) {
	months := g.ledgers.Months
	for m := range t.Payer.monthlyLimits {
		if spent, _ := m.balance(months, now); spent >= m.limit() {
			return m.spent(now) // without a reservation, which peers would be told of
		}
		most := func(input, output int64) int64 { return m.Amount(input+output, t.Price.Most(input, output)) }
		part, others := months.Reserve(now, m.id(), m.limit(), m.account.sized(g.size), most)
		g.months = append(g.months, part)
		// A request is billed before its reservation ends. If one ends just now, only this order of reading counts it.
		spent, _ := m.balance(months, now)
		switch why := quota.CheckPeriod(m.limit(), spent, others, m.account.Outranked, Spent); {
		case why == Spent:
			return m.spent(now)
		case why != "" && d.Exceeded == "":
			d = m.reserved()
		}
	}
	return d
}

// conclude keeps the reservations only if all accounts had room.
func (g *Grant) conclude(now time.Time, d *Decision) {
	g.isReserved = true
	if d.Exceeded != "" {
		g.Release(now)
	}
}

// Release gives up the reservation of a request that waits.
func (g *Grant) Release(now time.Time) {
	for _, part := range g.days {
		if part != nil {
			part.Release(now)
		}
	}
	for _, part := range g.months {
		part.End(now)
	}
	g.months = g.months[:0]
	g.isReserved = false
}

// parts yields the grant's share of each count.
func (g *Grant) parts(yield func(*quota.Grant) bool) {
	for _, parts := range [...][]*quota.Grant{g.days[:], g.months} {
		for _, part := range parts {
			if part != nil && !yield(part) {
				return
			}
		}
	}
}

// Use adds the request's tokens to its minute and day, and ends its reservations.
func (g *Grant) Use(now time.Time, tokens int64) {
	for part := range g.parts {
		part.Use(now, tokens)
	}
	for _, a := range g.unlimited {
		g.ledgers.countUnlimited(now, a, tokens)
	}
}

// End marks the request as finished.
func (g *Grant) End(now time.Time) {
	for part := range g.parts {
		part.End(now)
	}
}
