package gateway

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// maxBudgetWait is how long a request waits for requests in progress that may use up a daily or monthly limit, unless its client
// sets a queue timeout. It covers a long generation, and is half of the SDKs' default timeout.
const maxBudgetWait = 5 * time.Minute

// reserve checks a request against the limits of its user, key and team, and counts it if it is within them.
// It skips requests that only look something up, and those that spilled over from another region, which has
// already counted them. The caller must call endGrant when the request is done.
func (g *Gateway) reserve(ctx context.Context, inbound *requestState) error {
	inbound.chosen = inbound.route.model
	engineWorks := !inbound.route.takesNoSlot() || inbound.route.name == routeTokenize
	if inbound.isSpilledIn() || inbound.rec.IsCheck || !engineWorks {
		return nil
	}
	if err := g.expectBackground(inbound); err != nil || inbound.key == nil {
		return err
	}
	if no := g.awaitGrant(ctx, inbound); no != nil {
		return no
	}
	inbound.firstGrant = inbound.grant
	if inbound.stream != nil {
		inbound.stream.enforce(ctx, g, inbound)
	}
	return nil
}

// admitToAccounts decides whether a request, or a further one on a gRPC stream, is within the limits of its tariff.
// The grant is nil if it is refused.
func (g *Gateway) admitToAccounts(inbound *requestState, size quota.Size) (*accounts.Grant, accounts.Decision, *refusal) {
	t := g.tariffOf(inbound)
	if no := t.checkTeam(); no != nil {
		return nil, accounts.Decision{}, no
	}
	payer := t.payer(inbound.user)
	price, priced := g.quote(inbound, t)
	if !priced && payer.HasBudget() {
		return nil, accounts.Decision{}, g.unpriced(inbound)
	}
	if inbound.stream.enforces() && !inbound.stream.tracked { // the stream's first grant covers it as a whole
		payer.Key.Limits.ConcurrentStreams = 0
		payer.Team.Limits.ConcurrentStreams = 0
		payer.User.Limits.ConcurrentStreams = 0
		size = quota.Size{}
	}
	grant, d := g.accounts.Admit(g.opts.Now(), payer, size, price)
	if mayBeBudget := d.Exceeded == accounts.Spent || d.Exceeded == quota.Reserved; mayBeBudget && g.isFree(inbound, t) {
		grant, d = g.accounts.AdmitFree(g.opts.Now(), payer, size)
	}
	if grant == nil {
		return nil, d, &refusal{status: http.StatusTooManyRequests, reason: string(d.Exceeded), retry: int(d.RetryAfter / time.Second), text: d.Text}
	}
	return grant, d, nil
}

// awaitGrant sets inbound.grant if the request has limits. While requests in progress may use up a daily or monthly limit, it waits for
// them: admitting could overspend, and refusing could turn away a key that has money left.
func (g *Gateway) awaitGrant(ctx context.Context, inbound *requestState) (no *refusal) {
	if !isLimited(inbound.key) {
		return nil
	}
	g.awaitCounts(ctx, inbound, false)
	var d accounts.Decision
	size := g.sizeOf(inbound)
	decide := func() bool {
		inbound.book = &g.policy.Load().book
		inbound.grant, d, no = g.admitToAccounts(inbound, size)
		return d.Exceeded != quota.Reserved
	}
	if !decide() {
		g.awaitBudget(ctx, inbound, d.By, decide)
	}
	inbound.allowance = &d
	if no != nil {
		g.metrics.limited.WithLabelValues(no.reason).Inc()
	}
	if d.RetryAfter > time.Minute {
		// OpenAI's and Anthropic's SDKs ignore so long a Retry-After and retry at once, unless this
		// header tells them not to.
		inbound.Header().Set("X-Should-Retry", "false")
	}
	return no
}

// awaitBudget queues a request until decide returns true. The time counts as queue time.
func (g *Gateway) awaitBudget(ctx context.Context, inbound *requestState, a accounts.Account, decide func() bool) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(inbound.maxWait, maxBudgetWait))
	defer cancel()
	began := g.opts.Now()
	_ = inbound.deadlines.SetReadDeadline(time.Time{})
	_ = inbound.deadlines.SetWriteDeadline(time.Time{})
	g.budgetQueues.Wait(ctx, a, decide)
	_ = inbound.deadlines.SetWriteDeadline(time.Now().Add(localWriteTimeout))
	waited := g.opts.Now().Sub(began)
	inbound.maxWait = remainingWait(inbound.maxWait, waited)
	inbound.rec.Queue += usage.Duration(waited)
}

// awaitCounts delays a request at a new gateway until the ledgers that it needs have the earlier counts. Unless it needs
// all, its limits decide which.
func (g *Gateway) awaitCounts(ctx context.Context, inbound *requestState, needsAll bool) {
	wait := g.opts.LedgerWait - inbound.begun.Sub(g.started)
	if wait <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	await := func(l *quota.Ledger) {
		select {
		case <-l.Synced():
		case <-ctx.Done():
		}
	}
	p := g.tariffOf(inbound).payer(inbound.user)
	if needsAll || p.Key.Limits.TokensPerDay > 0 || p.Team.Limits.TokensPerDay > 0 || p.User.Limits.TokensPerDay > 0 {
		await(g.opts.Ledger)
	}
	if needsAll || p.Key.IsMonthly() || p.Team.IsMonthly() || p.User.IsMonthly() {
		await(g.opts.Months)
	}
}

// isLimited reports whether a key or its users have fleet-wide limits, or it has a team that may have some.
func isLimited(key *keyring.Key) bool {
	return key.Limits != quota.Limits{} || key.Team != "" || limitsUsers(key)
}

// limitsUsers reports whether a key, which may be nil, has limits for each of its users.
func limitsUsers(key *keyring.Key) bool {
	return key != nil && key.UserFrom != "" && key.UserLimits != quota.Limits{}
}

// finish records a request that has ended. Its grant ends after its tokens have been counted, which for a
// background response is later.
func (g *Gateway) finish(inbound *requestState, r *http.Request) {
	if inbound.stream.enforces() {
		inbound.stream.end(inbound)
		defer inbound.stream.settle(meter.Progress{Tokens: inbound.rec.Tokens, Received: math.MaxInt})
	}
	var follow func()
	if inbound.background != nil {
		follow = g.detach(inbound)
	}
	g.record(inbound, r)
	if follow == nil {
		g.endGrant(inbound)
		return
	}
	g.background.start(follow)
}

// endGrant tells the ledger that a request is no longer in progress.
func (g *Gateway) endGrant(inbound *requestState) {
	if inbound.grant != nil {
		inbound.grant.End(g.opts.Now())
	}
	inbound.resort.End()
}

// setAllowance sets the headers in which OpenAI's API reports limits. It replaces those of a pod,
// which describe the gateway's own credential rather than the client's key.
func setAllowance(h http.Header, d *quota.Decision) {
	values := make([]string, 0, 6) // one allocation for all
	set := func(a quota.Allowance, limit, remaining, reset string) {
		if a.Limit > 0 {
			values = append(values[len(values):], strconv.FormatInt(a.Limit, 10), strconv.FormatInt(a.Remaining, 10), a.Reset.String())
			h[limit] = values[0:1:1]
			h[remaining] = values[1:2:2]
			h[reset] = values[2:3:3]
		}
	}
	set(d.Requests, "X-Ratelimit-Limit-Requests", "X-Ratelimit-Remaining-Requests", "X-Ratelimit-Reset-Requests")
	set(d.Tokens, "X-Ratelimit-Limit-Tokens", "X-Ratelimit-Remaining-Tokens", "X-Ratelimit-Reset-Tokens")
}
