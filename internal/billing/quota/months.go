package quota

import "time"

// NewMonthly is like [New] for a ledger whose period is the calendar month in UTC. It is exchanged and saved like a
// daily one, except that [Entry.Day] counts months since 1970. Use it with [Ledger.Balance], [Ledger.Reserve] and
// [Ledger.Spend], whose amounts are in thousandths of a count.
func NewMonthly(name string, boot uint64, now time.Time) *Ledger {
	l := New(name, boot, now)
	l.periodOf = monthOf
	l.settle = reportEvery + Tick.Milliseconds() // a handover lacks the other peers' reservations
	return l
}

func dayOf(t time.Time) int64 { return t.Unix() / secondsPerDay }

func monthOf(t time.Time) int64 {
	year, month, _ := t.UTC().Date()
	return int64(year-1970)*12 + int64(month-time.January)
}

// Balance returns what an account has spent in the current period, and the most that its requests in progress can add.
func (l *Ledger) Balance(now time.Time, id string) (spent, reserved int64) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	_, u := l.loadOf(key)
	return min(u.today, MaxCount)*partsPerCount + u.parts, min(u.ceiling, MaxCount) * partsPerCount
}

// Reserve adds the most that a request can spend to an account's balance, until [Grant.Use] or [Grant.End] is called.
// amountOf converts the request's tokens. The limit only decides how soon peers are told. others is the argument for
// [CheckPeriod].
func (l *Ledger) Reserve(now time.Time, id string, limit int64, size Size, amountOf func(input, output int64) int64) (_ *Grant, others int64) {
	key := hash(id)
	l.lock(now)
	defer l.mu.Unlock()
	c := l.counter(key, l.self)
	amount := amountOf(size.Input, c.account.estimate.maximum(size)-size.Input)
	g := &Grant{ledger: l, counter: c, at: l.now, size: size, pending: true, onlyReserves: true, maximum: min((amount+partsPerCount-1)/partsPerCount, maxRequest)}
	c.open++
	l.outbox.open++
	_, u := l.loadOf(key)
	g.hold()
	g.urgent = u.today+2*(u.ceiling+g.maximum) >= limit/partsPerCount
	l.changed(c, g.urgent)
	return g, min(u.others(g.share()), MaxCount) * partsPerCount
}

// Spend adds an amount to an account. What does not make up a whole count stays in this process until it does.
func (l *Ledger) Spend(now time.Time, id string, amount int64) { l.SpendJoined(now, amount, id) }

// SpendJoined is like [Ledger.Spend] for the ID that consists of the given parts. It saves the caller an allocation.
func (l *Ledger) SpendJoined(now time.Time, amount int64, idParts ...string) {
	if amount <= 0 {
		return
	}
	key := hash(idParts...)
	l.lock(now)
	defer l.mu.Unlock()
	c := l.counter(key, l.self)
	amount = min(amount, MaxCount*partsPerCount)
	if c.day >= l.today {
		amount += c.parts
	}
	l.addToDay(c, amount/partsPerCount)
	c.parts = amount % partsPerCount
	l.changed(c, false)
}
