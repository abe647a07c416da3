package provider

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
)

// A request tries one provider at most maxTries times, at least retryPause apart.
const maxTries, retryPause = 3, time.Second

// Need describes a request that providers may serve.
type Need struct {
	// Providers are those that the request's key lists, and Models those that may serve it. Both are in order of
	// preference.
	Providers []string
	Models    []core.ModelName
	Residency core.Residency
	Size      quota.Size
	Streams   bool
	// Embeds means that the response has vectors; see [Config.SameModels].
	Embeds bool
	// Key is the ID of the request's key, and Limits are its own.
	Key    string
	Limits quota.Limits
}

// Estimates assume at most maxChoices, which is OpenAI's bound on n, and unstatedOutput tokens in a choice without a limit.
const maxChoices, unstatedOutput = 128, 4096

// allowance returns the most tokens that the key may use at once.
func (n *Need) allowance() int64 {
	return min(cmp.Or(n.Limits.TokensPerMinute, quota.MaxCount), cmp.Or(n.Limits.TokensPerDay, quota.MaxCount))
}

// maximum returns the most tokens that the request is taken to use.
func (n *Need) maximum() int64 {
	return n.Size.Input + min(n.Size.Choices, maxChoices)*cmp.Or(n.Size.Output, unstatedOutput)
}

// reservation returns what the request holds of a cap while it runs.
func (n *Need) reservation() quota.Size {
	return quota.Size{Input: min(n.Size.Input, n.allowance()), Choices: min(n.Size.Choices, maxChoices), Output: min(n.Size.Output, n.allowance())}
}

// tooManyChoices rejects a request with which a key could spend a multiple of its own limit before that is noticed.
var tooManyChoices = &shape.Error{
	Status: http.StatusBadRequest, Param: "n", Text: "the choices together could exceed this API key's token limit at a hosted provider; lower n or max_tokens",
}

// Resort holds the providers that may serve one request. It implements [core.LastResort], and is not safe for
// concurrent use.
type Resort struct {
	set     *Set
	need    Need
	choices []choice
	claim   *Claim
}

// choice is a provider and the model that it would serve.
type choice struct {
	*provider
	model     core.ModelName
	health    *health
	rejection *shape.Error // why the provider will not serve the request, if the client can change that
	tries     int
	notBefore time.Time
}

// For returns the providers that meet a need, or nil if there are none.
func (s *Set) For(need Need) *Resort {
	var choices []choice
	for _, p := range s.allowed(need.Providers, need.Residency) {
		if i := slices.IndexFunc(need.Models, func(m core.ModelName) bool { return p.serves(m, need.Embeds) }); i >= 0 {
			c := choice{provider: p, model: need.Models[i], health: p.healthOf[need.Models[i]]}
			if p.TokensPerDay > 0 && need.Size.Choices > 1 && need.Size.Choices > need.allowance()/cmp.Or(need.Size.Output, unstatedOutput) {
				c.tries = maxTries
				c.rejection = tooManyChoices
			}
			choices = append(choices, c)
		}
	}
	if choices == nil {
		return nil
	}
	return &Resort{set: s, need: need, choices: choices}
}

// Exclude rules out the providers for which isExcluded is true, given the model that each would serve. r may be nil, and
// must have no claim.
func (r *Resort) Exclude(isExcluded func(provider string, model core.ModelName) bool) {
	if r != nil {
		r.choices = slices.DeleteFunc(r.choices, func(c choice) bool { return isExcluded(c.Name, c.model) })
	}
}

// Exhausted reports whether no provider is worth waiting for.
func (r *Resort) Exhausted(now time.Time) bool {
	return !slices.ContainsFunc(r.choices, func(c choice) bool {
		_, isFutile := c.health.paused(now, r.need.Key)
		return c.tries < maxTries && !isFutile && !r.set.isCapped(now, c.provider)
	})
}

// Rejection returns a provider's error that the client can act on, or nil if there is none or a retry might succeed.
func (r *Resort) Rejection(now time.Time) *shape.Error {
	for _, c := range r.choices {
		if c.rejection != nil && r.Exhausted(now) {
			return c.rejection
		}
	}
	return nil
}

// open reports whether the request may go to c if its limits allow that.
func (r *Resort) open(now time.Time, c *choice) bool {
	isPaused, _ := c.health.paused(now, r.need.Key)
	return c.tries < maxTries && !now.Before(c.notBefore) && !isPaused && r.set.knowsUsage(now, c.provider)
}

// Ready implements [core.LastResort]. A request does not leave the queue for a silent provider.
func (r *Resort) Ready(now time.Time) bool {
	return slices.ContainsFunc(r.choices, func(c choice) bool {
		return r.open(now, &c) && !c.health.silent(now, r.need.Key) && r.set.opts.Ledger.Check(now, c.account, c.limits(), r.need.reservation()) == ""
	})
}

// Claim implements [core.LastResort]. If it succeeds, the caller must call [Resort.End].
func (r *Resort) Claim(now time.Time) bool {
	return r.claimAmong(now, false) || r.claimAmong(now, true)
}

// claimAmong claims the first provider with room among those that are silent, or those that are not.
func (r *Resort) claimAmong(now time.Time, silent bool) bool {
	for i := 0; i < len(r.choices) && r.claim == nil; i++ {
		c := &r.choices[i]
		if !r.open(now, c) || c.health.silent(now, r.need.Key) != silent {
			continue
		}
		if grant, _ := r.set.opts.Ledger.Admit(now, c.account, c.limits(), r.need.reservation()); grant != nil {
			c.tries++
			c.health.began(now, r.need.Key, r.need.Streams)
			r.claim = &Claim{set: r.set, choice: c, grant: grant, need: &r.need}
			r.set.addRunning(c.model, 1)
		}
	}
	return r.claim != nil
}

// Claimed returns the current claim, or nil. r may be nil.
func (r *Resort) Claimed() *Claim {
	if r == nil {
		return nil
	}
	return r.claim
}

// End releases the current claim, if any. r may be nil.
func (r *Resort) End() {
	c := r.Claimed()
	if c == nil {
		return
	}
	now := r.set.opts.Now()
	r.claim, c.notBefore = nil, now.Add(retryPause)
	c.grant.End(now)
	r.set.addRunning(c.model, -1)
	for model := range c.Models {
		r.set.opts.OnFree(model)
	}
}
