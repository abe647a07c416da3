package gateway

import (
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// charge gives a record its cost, charges it to the request's user, key, team and provider, and writes it. unbilled are
// further tokens that count only toward the limits per minute and day.
func (g *Gateway) charge(inbound *requestState, rec *usage.Record, unbilled int64) {
	if rec.Total()+unbilled <= 0 {
		g.opts.Record(rec)
		return
	}
	now := g.opts.Now()
	t := g.tariffOf(inbound)
	payer := t.payer(inbound.user)
	tokens := rec.Total() + unbilled
	g.setCost(inbound, t, rec)
	if g.mayWaive(inbound) {
		g.billUnlessMoved(inbound, payer, *rec)
	} else {
		g.bill(payer, inbound.key.Label(), g.modelLabel(inbound), rec)
	}
	switch {
	case inbound.stream.enforces(): // the stream divides the tokens among its own grants
	case inbound.grant != nil:
		inbound.grant.Use(now, tokens)
	default: // as when the source region holds the grant
		g.accounts.Count(now, payer, tokens)
	}
	if claim := inbound.resort.Claimed(); claim != nil {
		claim.Use(now, tokens)
	}
}

// setCost sets a record's cost, and how it came about.
func (g *Gateway) setCost(inbound *requestState, t tariff, rec *usage.Record) {
	price, basis := g.priceOf(inbound, t, rec.Provider)
	if latest := &g.policy.Load().book; len(budget.CorrectionsOf(latest)) > len(budget.CorrectionsOf(t.book)) {
		// A price that was corrected while the request ran must not use up a budget.
		if newPrice, newBasis := g.priceOf(inbound, tariff{t.key, latest}, rec.Provider); newBasis.Correction > basis.Correction {
			price = newPrice
			basis = newBasis
		}
	}
	if !basis.Found {
		g.unpricedUses.note(rec.Time, modelUse{inbound.route.model, inbound.asked, rec.Provider})
	}
	payer := t.payer(inbound.user)
	basis.KeyBudget = payer.Key.Limits.Budget > 0
	basis.TeamBudget = payer.Team.Limits.Budget > 0
	basis.UserBudget = payer.User.Limits.Budget > 0
	basis.Counted = t.key != nil && g.accounts.CountsAll(quota.ForKeys)
	basis.UserCounted = payer.User.Name != "" && g.accounts.CountsAll(quota.ForUsers)
	rec.Pricing = basis
	rec.Cost = g.rounder.Cost(rec.Key, price, rec.Tokens)
}

// priceOf returns the price of the model and provider that have served a request. If those have none, the highest price of
// the chosen model applies, so that a fallback is no way around a budget.
func (g *Gateway) priceOf(inbound *requestState, t tariff, provider string) (budget.Price, usage.Basis) {
	sought := inbound.names.Sought(make([]budget.Item, 0, budget.UsualSought), provider, inbound.route.model, inbound.asked)
	if _, found := budget.Find(t.book, sought); found {
		return budget.BasisOf(t.book, sought)
	}
	highest, at, _ := g.quoteModel(inbound, t, inbound.chosen)
	_, basis := budget.BasisOf(t.book, inbound.names.Sought(sought, at, inbound.chosen, inbound.asked))
	return highest, basis
}
