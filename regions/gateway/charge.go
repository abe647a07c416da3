package gateway

import (
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// charge gives a record its cost, charges it to the request's key, team and provider, and writes it. unbilled are
// further tokens that count only toward the limits per minute and day.
func (g *Gateway) charge(v *requestState, rec *usage.Record, unbilled int64) {
	if rec.Total() <= 0 {
		g.opts.Record(rec)
		return
	}
	now, t := g.opts.Now(), g.tariffOf(v)
	payer, tokens := t.payer(), rec.Total()+unbilled
	rec.Cost = g.costOf(v, t, rec)
	if g.mayWaive(v) {
		g.billUnlessMoved(v, payer, *rec)
	} else {
		g.bill(payer, v.key.Label(), g.modelLabel(v), rec)
	}
	switch {
	case v.stream.enforces(): // it divides the tokens among its own grants
	case v.grant != nil:
		v.grant.Use(now, tokens)
	default: // as when the source region holds the grant
		g.accounts.Count(now, payer, tokens)
	}
	if claim := v.resort.Claimed(); claim != nil {
		claim.Use(now, tokens)
	}
}

// costOf returns the cost of a record's tokens at the model and provider that served. If those have no price, the
// request's quote applies, so that a fallback is no way around a budget.
func (g *Gateway) costOf(v *requestState, t tariff, rec *usage.Record) usage.Money {
	price, ok := v.names.PriceOf(t.book, rec.Provider, v.route.model, v.asked)
	if !ok {
		price = v.quote
	}
	return g.rounder.Cost(rec.Key, price, rec.Tokens)
}
