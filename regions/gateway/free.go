package gateway

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// A request that cannot cost anything needs no budget. While a budget stops others, it is admitted without the fallback
// and the providers that could.

// isFree reports whether a request can be served at the price 0.
func (g *Gateway) isFree(inbound *requestState, t tariff) bool {
	model := inbound.route.model
	if len(t.key.Providers) > 0 && !g.isInFleet(inbound, model) {
		return slices.ContainsFunc(t.key.Providers, func(provider string) bool { return g.isFreeAt(inbound, t.book, provider, model) })
	}
	return g.isFreeAt(inbound, t.book, "", model)
}

// isFreeAt reports whether a model has the price 0 at a provider, or in the fleet if the provider is "". That the fleet's own pods are
// free says nothing about a provider.
func (g *Gateway) isFreeAt(inbound *requestState, book *budget.Book, provider string, model core.ModelName) bool {
	item, found := budget.Find(book, inbound.names.Sought(nil, provider, model, inbound.asked))
	isFleetsPrice := item.Provider != provider && g.isInFleet(inbound, model)
	return found && budget.IsFree(book.Prices[item]) && !isFleetsPrice
}

// affords reports whether a request's budgets let it use a model at a provider, or in the fleet if the provider is "".
func (g *Gateway) affords(inbound *requestState, provider string, model core.ModelName) bool {
	return inbound.reservation == nil || !inbound.reservation.isFree.Load() || g.isFreeAt(inbound, inbound.book, provider, model)
}
