package accounts

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Spent means that a monthly limit is used up until the next month.
const Spent quota.Reason = "limit-monthly"

// Decision is the result of [Ledgers.Admit]. Its allowances are those of the account with less left.
type Decision struct {
	quota.Decision
	// By is the account that has stopped the request, and Text says why.
	By   Account
	Text string
	// OnlyFree means that the request may be served only at the price 0.
	OnlyFree bool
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
		Decision: quota.Decision{Exceeded: Spent, RetryAfter: reopens.Sub(now.Truncate(time.Second))}, By: m.account,
		Text: fmt.Sprintf("%s has used its %v; it reopens on %s at 00:00 UTC", m.account.subject(), m.describe(), reopens.Format(time.DateOnly)),
	}
}

// reserved describes a daily or monthly limit that requests in progress may use up. The caller should wait for them; see [Queues].
func (a Account) reserved(limit string) Decision {
	return Decision{
		Decision: quota.Decision{Exceeded: quota.Reserved, RetryAfter: time.Second}, By: a,
		Text: fmt.Sprintf("%s has requests in progress whose max_tokens cover the rest of its %s; retry when they have ended", a.subject(), limit),
	}
}

// overLimit describes a refusal by the daily ledger.
func (a Account) overLimit(d quota.Decision) Decision {
	if d.Exceeded == quota.Reserved {
		waits := a.reserved("limit of " + describeLimit(a.Limits, quota.DailyTokens))
		waits.Decision = d
		return waits
	}
	subject, limit := "this API key", describeLimit(a.Limits, d.Exceeded)
	if a.IsTeam || a.User != "" {
		subject = a.subject()
	}
	if d.Exceeded == quota.Tokens && d.Tokens.Remaining > 0 {
		limit += ", counting the max_tokens of its requests in progress"
	}
	return Decision{Decision: d, By: a, Text: fmt.Sprintf("%s has reached its limit of %s; retry in %v", subject, limit, d.RetryAfter)}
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
