package gateway

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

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
	if no := g.checkLimits(ctx, inbound); no != nil {
		return no
	}
	if inbound.stream != nil {
		inbound.stream.enforce(ctx, g, inbound)
	}
	return nil
}

// admitToAccounts decides whether a request, or a further one on a gRPC stream, is within the limits of its tariff. Unless it is
// refused, the result has a grant.
func (g *Gateway) admitToAccounts(inbound *requestState, size quota.Size) (*reservation, *refusal) {
	t := g.tariffOf(inbound)
	q := &reservation{gateway: g, inbound: inbound, key: t.key}
	if no := t.checkTeam(); no != nil {
		return q, no
	}
	payer := q.payerUnder(g.policy.Load(), t)
	var priced bool
	if q.price, priced = g.quote(inbound, t); !priced && payer.HasBudget() {
		return q, g.unpriced(inbound)
	}
	if inbound.stream.enforces() && !inbound.stream.tracked { // the stream's first grant covers it as a whole
		payer.Key.Limits.ConcurrentStreams = 0
		payer.Team.Limits.ConcurrentStreams = 0
		payer.User.Limits.ConcurrentStreams = 0
		size = quota.Size{}
	}
	q.grant, q.last = g.accounts.Admit(g.opts.Now(), q.terms(payer), size)
	if q.grant == nil && q.becomesFree(t) {
		q.grant, q.last = g.accounts.Admit(g.opts.Now(), q.terms(payer), size)
	}
	if q.grant == nil {
		return q, q.refusal()
	}
	if !q.grant.IsReserved() && q.becomesFree(t) {
		q.grant.Reserve(g.opts.Now(), q.terms(payer))
	}
	return q, nil
}

// checkLimits sets inbound.grant if the request has limits, and is within them.
func (g *Gateway) checkLimits(ctx context.Context, inbound *requestState) *refusal {
	if !isLimited(inbound.key) {
		return nil
	}
	g.awaitCounts(ctx, inbound, false)
	q, no := g.admitToAccounts(inbound, g.sizeOf(inbound))
	q.shown = q.last
	inbound.allowance = &q.shown
	if no != nil {
		g.metrics.limited.WithLabelValues(no.reason).Inc()
		return no
	}
	q.shown = accounts.Decision{Decision: quota.Decision{Requests: q.last.Requests, Tokens: q.last.Tokens}}
	inbound.grant, inbound.reservation, inbound.rec.Quota = q.grant, q, q
	return nil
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
	if q := inbound.reservation; q != nil {
		q.stopWaiting()
		g.freeLimit(q.key)
	}
}

// freeLimit gives a reservation that has ended to the requests that wait for it, before a new request can take it.
func (g *Gateway) freeLimit(key *keyring.Key) {
	if g.waiting.total.Load() > 0 {
		g.forwarder.FreeLimit(key.Team, keyLabel(key))
	}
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
	if d.RetryAfter > time.Minute {
		// OpenAI's and Anthropic's SDKs ignore so long a Retry-After and retry at once, unless this header tells them not to.
		h.Set("X-Should-Retry", "false")
	}
	set(d.Requests, "X-Ratelimit-Limit-Requests", "X-Ratelimit-Remaining-Requests", "X-Ratelimit-Reset-Requests")
	set(d.Tokens, "X-Ratelimit-Limit-Tokens", "X-Ratelimit-Remaining-Tokens", "X-Ratelimit-Reset-Tokens")
}
