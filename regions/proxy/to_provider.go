package proxy

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// providerAttempt is an attempt at a hosted provider.
type providerAttempt struct {
	remoteAttempt
	transport http.RoundTripper
}

func newProviderAttempt(x *exchange, at place.Place, body answer.Payload, transport http.RoundTripper) *attempt {
	a := &providerAttempt{transport: transport}
	a.initRemote(a, retry.Provider, x, at, body)
	a.quoteOwnTokens()
	return &a.attempt
}

// prepare sets headers that the agent's own transport discards, so that none of the client's can reach a provider. To send
// a header to providers, add it to requestHeader in regions/engines/provider/transport.go.
func (a *providerAttempt) prepare(out *http.Request) {
	a.askUsage(func(r answer.UsageRequest) answer.UsageRequest {
		r.Option = a.acceptsUsageOption() // the provider's daily cap needs the counts, whatever Options.AskUsage says
		r.AddsNull = r.Option
		return r
	})
	out.Header = a.x.clientHeader()
	if a.x.needsOffer() {
		a.x.askFleetForOffer(out.Header)
	}
}

func (a *providerAttempt) send(_ link.Target, out *http.Request) (*http.Response, error) {
	a.allowResend(out)
	res, err := a.roundTrip(a.transport, out, a.trace())
	if err == nil && a.mayRejectUsage(res) {
		_ = res.Body.Close()
		res, err = a.roundTrip(a.transport, a.repeatWithoutUsage(out), a.trace())
		a.noteUsageRejected(res, err)
	}
	if err == nil {
		a.readHead(res.Header)
	}
	return res, err
}

func (a *providerAttempt) check(res *http.Response) error { return a.checkWeights(res) }

// causeOf makes every response final, because the gateway chooses among providers.
func (*providerAttempt) causeOf(*http.Response) retry.Cause { return retry.Final }

// finish records no error text, which may quote the operator's credential.
func (a *providerAttempt) finish(_ time.Time, outcome core.Outcome) {
	a.addToAccount(&outcome, meter.Attempt{To: string(a.region), Spilled: true, Hosted: true})
	a.recordLoss(&outcome)
	a.release(a.excused(outcome))
}

func (*providerAttempt) reportedKills() int { return 0 }
