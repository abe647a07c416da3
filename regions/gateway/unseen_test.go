package gateway_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// abandon sends a request whose client leaves after the given time. It returns the status and the billed output.
func (g *limitedGateway) abandon(path, fields string, after time.Duration) (status int, output int64) {
	account := new(meter.Account)
	g.pod = func(_ http.ResponseWriter, r *http.Request) {
		account = meter.FromContext(r.Context())
		account.Outcome, account.Tokens = usage.Abandoned, usage.Tokens{Input: 1, Estimated: true}
		account.Unseen, account.OnPod = true, after
	}
	return g.send(postOf(path, fields)).Code, account.Output
}

func TestUnseenOutputIsEstimated(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{})
	g.pod = func(_ http.ResponseWriter, r *http.Request) {
		account := meter.FromContext(r.Context())
		account.Tokens, account.OnPod = usage.Tokens{Input: 1, Output: 300}, 3*time.Second
	}
	g.chat()
	for _, c := range []struct {
		path, fields string
		want         int64
	}{
		{"/v1/chat/completions", `"max_tokens":8000`, 6000},
		{"/v1/chat/completions", `"max_tokens":50`, 50},
		{"/v1/chat/completions", `"max_tokens":50,"n":3`, 150},
		{"/v1/chat/completions", `"n":2`, 12_000},
		{"/v1/responses", `"max_output_tokens":70`, 70},
		{"/v1/embeddings", `"input":"a"`, 0},
	} {
		if _, got := g.abandon(c.path, c.fields, time.Minute); got != c.want {
			t.Errorf("%s %s: %d tokens were billed, want %d", c.path, c.fields, got, c.want)
		}
	}
}

func TestKeyThatAbandonsEverythingReachesItsLimit(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{TokensPerDay: 10_000})
	for n, want := range []struct {
		after  time.Duration
		status int
		output int64
	}{
		{50 * time.Millisecond, 200, 1}, // too brief to count with its maximum
		{2 * time.Second, 200, 40},
		{2 * time.Second, 200, 40},
		{2 * time.Second, 429, 0},
	} {
		if status, output := g.abandon("/v1/completions", `"max_tokens":8000`, want.after); status != want.status || output != want.output {
			t.Errorf("request %d: status %d with %d tokens billed, want %+v", n, status, output, want)
		}
	}
}
