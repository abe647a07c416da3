package provider

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// Claim is room for one request at a provider. To the proxy it is a [proxy.Fleet] of one region that can be leased once,
// so the proxy relays and meters the response, but neither retries nor resumes it.
type Claim struct {
	*choice
	set      *Set
	grant    *quota.Grant
	need     *Need
	leased   bool
	isUnseen bool                    // the output never arrived, so its tokens are a guess
	failure  atomic.Pointer[failure] // in the latest response
}

var errTried = errors.New("the provider has failed the request")

// Model returns the fleet's name of the model that the provider is asked for.
func (c *Claim) Model() core.ModelName { return c.model }

// Failed reports whether the provider has sent an error, whatever the status of its response.
func (c *Claim) Failed() bool { return c.failure.Load() != nil }

// Use counts the request's tokens toward the provider's daily cap.
func (c *Claim) Use(now time.Time, tokens int64) {
	if c.isUnseen {
		tokens = min(tokens, c.need.maximum(), c.need.allowance())
	}
	c.grant.Use(now, tokens)
	c.set.metrics.tokens.WithLabelValues(c.Name).Add(float64(tokens))
}

// Route implements [proxy.Fleet].
func (c *Claim) Route() proxy.Route { return proxy.Route{NoReplay: true, NoResume: true} }

// Regions implements [proxy.Fleet].
func (c *Claim) Regions() []core.RegionID { return []core.RegionID{c.Region()} }

// HostedTransport implements [proxy.Fleet].
func (c *Claim) HostedTransport() http.RoundTripper { return c }

// Lost implements [proxy.Fleet]. Without probes, nothing proves that a provider is down.
func (c *Claim) Lost(context.Context, core.RegionID) bool { return false }

// Lease implements [proxy.Fleet].
func (c *Claim) Lease(context.Context, core.Query, bool) (place.SpillLease, error) {
	if c.leased {
		return nil, errTried
	}
	c.leased = true
	return c, nil
}

// Region implements [place.SpillLease].
func (c *Claim) Region() core.RegionID { return core.RegionID(c.Name) }

// Uploaded does nothing, because only links between gateways are timed.
func (*Claim) Uploaded(time.Time) {}

// Endpoint implements [place.SpillLease].
func (c *Claim) Endpoint() core.Endpoint { return c.endpoint }

// Done implements [place.SpillLease].
func (c *Claim) Done(now time.Time, out core.Outcome) {
	if out.End == core.EndPodLost || out.End == core.EndPodError || out.End == core.EndTimeout {
		c.noteFailure("the response was late or cut short")
	}
	failed := c.failure.Load()
	c.isUnseen = out.End != core.EndServed && !c.need.Streams
	if failed == nil && out.End == core.EndServed {
		c.health.served(now, c.need.Key)
	}
	if failed == nil {
		return
	}
	if failed.blamesRequest() {
		c.rejection = failed.forClient()
	}
	if failed.blamesRequest() || failed.needsOperator() || out.End == core.EndTimeout { // another try would end alike
		c.tries = maxTries
	}
	if c.health.failed(now, c.need.Key, failed) { // the message is left out, since it may quote the prompt
		c.set.opts.Logger.Warn("a hosted provider failed a request; rhumb status has the error",
			"provider", c.Name, "model", c.model, "status", failed.Status, "code", failed.Code, "param", failed.Param, "end", out.End.String())
	}
}

// failureIn returns the error in a response's body or an event's data, or nil.
func (c *Claim) failureIn(status int, data []byte) *failure {
	return c.parseFailure(status, data, c.health.hasModel(c.set.opts.Now()))
}

// noteFailure records a failure without a status, unless its cause is already known.
func (c *Claim) noteFailure(text string) {
	c.failure.CompareAndSwap(nil, &failure{Error: shape.Error{Text: c.redact(text)}})
}
