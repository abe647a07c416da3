package gateway

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/regions/quota"
)

// reserve checks a request against its key's fleet-wide limits, and counts it if it is within them.
// It skips requests that only look something up, and those that spilled over from another region, which has
// already counted them. The caller must call endGrant when the request is done.
func (g *Gateway) reserve(ctx context.Context, v *requestState) error {
	engineWorks := !v.route.takesNoSlot() || v.route.name == routeTokenize
	if v.spilled.From != "" || !engineWorks {
		return nil
	}
	if err := g.expectBackground(v); err != nil || v.key == nil {
		return err
	}
	if err := g.admitToLedger(ctx, v); err != nil {
		return err
	}
	if v.stream != nil {
		v.stream.enforce(ctx, g, v)
	}
	return nil
}

func (g *Gateway) admitToLedger(ctx context.Context, v *requestState) error {
	if v.key.Limits == (quota.Limits{}) {
		return nil
	}
	if wait := g.opts.LedgerWait - v.begun.Sub(g.started); wait > 0 && v.key.Limits.TokensPerDay > 0 {
		select {
		case <-g.opts.Ledger.Synced():
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	grant, d := g.opts.Ledger.AdmitSized(g.opts.Now(), v.key.ID, v.key.Limits, g.sizeOf(v))
	v.grant, v.allowance = grant, &d
	if grant != nil {
		return nil
	}
	g.metrics.limited.WithLabelValues(string(d.Exceeded)).Inc()
	if d.RetryAfter > time.Minute {
		// OpenAI's and Anthropic's SDKs ignore so long a Retry-After and retry at once, unless this
		// header tells them not to.
		v.Header().Set("X-Should-Retry", "false")
	}
	return overLimit(v.key.Limits, d)
}

// overLimit returns the error for a request that the ledger has refused.
func overLimit(limits quota.Limits, d quota.Decision) *refusal {
	limit := describeLimit(limits, d.Exceeded)
	if d.Tokens.Remaining > 0 && (d.Exceeded == quota.Tokens || d.Exceeded == quota.DailyTokens) {
		limit += ", counting the max_tokens of its requests in progress"
	}
	return &refusal{
		status: http.StatusTooManyRequests, reason: string(d.Exceeded), retry: int(d.RetryAfter / time.Second),
		text: fmt.Sprintf("this API key has reached its limit of %s; retry in %v", limit, d.RetryAfter),
	}
}

// finish records a request that has ended. Its grant ends after its tokens have been counted, which for a
// background response is later.
func (g *Gateway) finish(v *requestState, r *http.Request) {
	if v.stream.enforces() {
		v.stream.end(v)
	}
	var follow func()
	if v.background != nil {
		follow = g.detach(v)
	}
	g.record(v, r)
	if follow == nil {
		g.endGrant(v)
		return
	}
	g.background.start(follow)
}

// endGrant tells the ledger that a request is no longer in progress.
func (g *Gateway) endGrant(v *requestState) {
	if v.grant != nil {
		v.grant.End(g.opts.Now())
	}
	v.resort.End()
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

// setAllowance sets the headers in which OpenAI's API reports limits. It replaces those of a pod,
// which describe the gateway's own credential rather than the client's key.
func setAllowance(h http.Header, d *quota.Decision) {
	values := make([]string, 0, 6) // one allocation for all
	set := func(a quota.Allowance, limit, remaining, reset string) {
		if a.Limit > 0 {
			values = append(values[len(values):], strconv.FormatInt(a.Limit, 10), strconv.FormatInt(a.Remaining, 10), a.Reset.String())
			h[limit], h[remaining], h[reset] = values[0:1:1], values[1:2:2], values[2:3:3]
		}
	}
	set(d.Requests, "X-Ratelimit-Limit-Requests", "X-Ratelimit-Remaining-Requests", "X-Ratelimit-Reset-Requests")
	set(d.Tokens, "X-Ratelimit-Limit-Tokens", "X-Ratelimit-Remaining-Tokens", "X-Ratelimit-Reset-Tokens")
}
