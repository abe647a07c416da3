package accounts

import (
	"cmp"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Spent means that a monthly limit is used up until the next month.
const Spent quota.Reason = "limit-monthly"

// Decision is the result of [Ledgers.Admit] or [Grant.Reserve]. Its allowances are those of the account with less left.
type Decision struct {
	quota.Decision
	// By is the account that has stopped the request.
	By Account

	monthly budget.Measure // the count of By that has stopped it, if that is a monthly one
	reopens time.Time      // set if the request is Spent
}

// IsFinal reports whether a daily or monthly limit is used up, so that the request has nothing to wait for.
func (d *Decision) IsFinal() bool { return d.Exceeded == Spent || d.Exceeded == quota.DailyTokens }

// IsByBudget reports whether a limit on money has stopped the request.
func (d *Decision) IsByBudget() bool { return d.monthly == budget.MonthCost }

// Text tells the client why its request was stopped.
func (d *Decision) Text() string {
	a := d.By
	limit := "limit of " + describeLimit(a.Limits, cmp.Or(d.ReservedOf, d.Exceeded))
	if d.monthly != budget.DayTokens {
		limit = monthlyLimit{a, d.monthly}.describe()
	}
	switch {
	case d.Exceeded == Spent:
		return fmt.Sprintf("%s has used its %s; it reopens on %s at 00:00 UTC", a.subject(), limit, d.reopens.Format(time.DateOnly))
	case d.Exceeded == quota.Reserved && a.Outranked > 0:
		return fmt.Sprintf("%s has used or reserved what this priority may take of its %s; retry when its other requests have ended", a.subject(), limit)
	case d.Exceeded == quota.Reserved:
		return fmt.Sprintf("%s has requests in progress whose max_tokens cover the rest of its %s; retry when they have ended", a.subject(), limit)
	case d.Exceeded == quota.Tokens && d.Tokens.Remaining > 0:
		limit += ", counting the max_tokens of its requests in progress"
	}
	subject := "this API key"
	if a.IsTeam || a.User != "" {
		subject = a.subject()
	}
	return fmt.Sprintf("%s has reached its %s; retry in %v", subject, limit, d.RetryAfter)
}

// subject names the account in a refusal.
func (a Account) subject() string {
	switch {
	case a.IsTeam:
		return "the team " + a.Name
	case a.User == usage.OtherUsers:
		return "the API key " + a.Name + " has too many users to count apart, so the latest count as one, which"
	case a.User == usage.UnnamedUser:
		return "requests of the API key " + a.Name + " that name no user count as one user, which"
	case a.User != "":
		return "this user of the API key " + a.Name
	default:
		return "the API key " + a.Name
	}
}

func (m monthlyLimit) spent(now time.Time) Decision {
	reopens := nextMonth(now)
	return Decision{
		Decision: quota.Decision{Exceeded: Spent, RetryAfter: reopens.Sub(now.Truncate(time.Second))},
		By:       m.account, monthly: m.Measure, reopens: reopens,
	}
}

func (m monthlyLimit) reserved() Decision {
	return Decision{Decision: quota.Decision{Exceeded: quota.Reserved, RetryAfter: time.Second}, By: m.account, monthly: m.Measure}
}

func describeLimit(l quota.Limits, which quota.Reason) string {
	switch which {
	case quota.Requests:
		return fmt.Sprintf("%d requests per minute", l.RequestsPerMinute)
	case quota.Streams:
		return fmt.Sprintf("%d concurrent requests", l.ConcurrentStreams)
	case quota.Tokens:
		return fmt.Sprintf("%d tokens per minute", l.TokensPerMinute)
	default:
		return fmt.Sprintf("%d tokens per day (UTC)", l.TokensPerDay)
	}
}

// tighter returns the allowance that has less left.
func tighter(a, b quota.Allowance) quota.Allowance {
	if isLess := b.Limit > 0 && b.Remaining < a.Remaining; isLess || a.Limit == 0 {
		return b
	}
	return a
}
