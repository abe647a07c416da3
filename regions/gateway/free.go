package gateway

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/budget"
	"github.com/rhumb-lb/rhumb/regions"
)

// A request that cannot cost anything needs no budget. While a budget stops others, it is admitted without the fallback
// and the providers that could.

// isFree reports whether a request can be served at the price 0.
func (g *Gateway) isFree(v *requestState, t tariff) bool {
	model := v.route.model
	if len(t.key.Providers) > 0 && !g.isInFleet(v, model) {
		return slices.ContainsFunc(t.key.Providers, func(provider string) bool { return g.isFreeAt(v, t.book, provider, model) })
	}
	return g.isFreeAt(v, t.book, "", model)
}

// isFreeAt reports whether a model has the price 0 at a provider, or in the fleet if that is "". That the fleet's own pods are
// free says nothing about a provider.
func (g *Gateway) isFreeAt(v *requestState, book *budget.Book, provider string, model regions.ModelName) bool {
	item, found := budget.Find(book, v.names.Sought(nil, provider, model, v.asked))
	isFleetsPrice := item.Provider != provider && g.isInFleet(v, model)
	return found && budget.IsFree(book.Prices[item]) && !isFleetsPrice
}

// affords reports whether a request's budgets let it use a model at a provider, or in the fleet if that is "".
func (g *Gateway) affords(v *requestState, provider string, model regions.ModelName) bool {
	return v.allowance == nil || !v.allowance.OnlyFree || g.isFreeAt(v, v.book, provider, model)
}
