package gateway

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
)

// tariff says who pays for a request, and at which prices.
type tariff struct {
	key  *keyring.Key // may be nil
	book *budget.Book
}

// tariffOf returns the tariff under which a request was admitted. A gRPC stream carries new requests for hours, so it
// has the present one.
func (g *Gateway) tariffOf(inbound *requestState) tariff {
	switch {
	case inbound.stream == nil:
		return tariff{inbound.key, inbound.book}
	case inbound.stream.enforces():
		return tariff{inbound.stream.currentKey(), &g.policy.Load().book}
	default:
		return tariff{inbound.key, &g.policy.Load().book}
	}
}

func (t tariff) team() string {
	if t.key == nil {
		return ""
	}
	return t.key.Team
}

func (t tariff) payer(user string) (p accounts.Payer) {
	if t.key != nil {
		p.Key = accounts.Account{Name: t.key.ID, Limits: t.key.Limits}
		p.Team = accounts.Account{Name: t.key.Team, IsTeam: true, Limits: t.book.Teams[t.key.Team].Limits}
	}
	if t.key != nil && t.key.UserFrom != "" {
		p.User = accounts.Account{Name: t.key.ID, User: cmp.Or(user, usage.UnnamedUser), Limits: t.key.UserLimits}
	}
	return p
}

// checkTeam refuses a key whose team is unknown, since that may have limits.
func (t tariff) checkTeam() *refusal {
	if _, known := t.book.Teams[t.team()]; known || t.team() == "" {
		return nil
	}
	return &refusal{
		status: http.StatusForbidden, reason: "unknown-team",
		text: fmt.Sprintf("this API key belongs to the team %s, which does not exist; have the operator create it with rhumb teams set", t.team()),
	}
}

// quote returns the highest price that a request can meet, and whether its model has a price.
func (g *Gateway) quote(inbound *requestState, t tariff) (highest budget.Price, priced bool) {
	return g.quoteRoute(inbound, t, inbound.routing.route, inbound.route.model)
}

// quoteRoute is like quote for a model and the fallback of its route, which may be nil.
func (g *Gateway) quoteRoute(inbound *requestState, t tariff, route *names.Route, model core.ModelName) (highest budget.Price, priced bool) {
	if len(t.book.Prices) == 0 {
		return highest, false
	}
	highest, _, priced = g.quoteModel(inbound, t, model)
	if priced && route != nil && route.Fallback != "" && rightsOf(t.key, inbound.names).Model(route.Fallback) {
		price, _, _ := g.quoteModel(inbound, t, route.Fallback)
		highest = highest.Max(price)
	}
	return highest, priced
}

// quoteModel is like quote for one model. at is the last provider that has raised the price, or "".
func (g *Gateway) quoteModel(inbound *requestState, t tariff, model core.ModelName) (highest budget.Price, at string, priced bool) {
	highest, priced = inbound.names.PriceOf(t.book, "", model, inbound.asked)
	if t.key == nil || len(t.key.Providers) == 0 {
		return highest, "", priced
	}
	if !priced && g.isInFleet(inbound, model) {
		return highest, "", false
	}
	for _, provider := range t.key.Providers {
		price, ok := inbound.names.PriceOf(t.book, provider, model, inbound.asked)
		if raises := !priced || highest.Max(price) != highest; ok && raises {
			highest = highest.Max(price)
			at = provider
			priced = true
		}
	}
	return highest, at, priced
}

// unpriced returns the error for a request that a budget could not count.
func (g *Gateway) unpriced(inbound *requestState) *refusal {
	model := inbound.route.model
	problem := "does not exist or has no price"
	if g.isInFleet(inbound, model) {
		problem = "has no price"
		g.unpricedUses.note(g.opts.Now(), modelUse{model: model, asked: inbound.asked})
	}
	return &refusal{
		status: http.StatusForbidden, reason: "no-price", param: "model",
		text: fmt.Sprintf("this API key is under a budget, and the model %q %s; the operator can set one with rhumb prices set, or in the policy file", clip(string(model)), problem),
	}
}
