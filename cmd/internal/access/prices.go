package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Price describes the cost of a million tokens to operators.
type Price struct {
	Model    core.ModelName `json:"model"`
	Provider string         `json:"provider,omitempty"`
	Input    usage.Money    `json:"input"`
	Cached   usage.Money    `json:"cached"`
	Output   usage.Money    `json:"output"`
	Origin
}

// SetPrice replaces the price of a model.
func SetPrice(ctx context.Context, s Store, item budget.Item, price budget.Price) (Receipt, error) {
	if err := cmp.Or(item.Validate(), price.Validate()); err != nil {
		return Receipt{}, Invalid(err)
	}
	v, err := takeSurvey(ctx, s)
	if err != nil {
		return Receipt{}, err
	}
	r, err := s.Change(ctx, budget.PriceKind, item.String(), func(*changeset.Change) (any, error) { return price, nil })
	if err != nil {
		return Receipt{}, err
	}
	if old, had := v.book.Prices[item]; had && old != price {
		r.Notes = []string{"replaces " + budget.Describe(old) + "; earlier requests keep their cost, unless you add --since"}
	}
	r.Warnings = append(r.Warnings, v.setPrice(ctx, s, item, price)...)
	return r, nil
}

// RemovePrice removes the price of a model.
func RemovePrice(ctx context.Context, s Store, item budget.Item) (Receipt, error) {
	prices, err := s.Records(ctx, budget.PriceKind)
	if err != nil {
		return Receipt{}, err
	}
	file, fileErr := s.FileBook(ctx) // it decides only what is reported
	_, isInFile := file.Prices[item]
	switch _, isSigned := prices[item.String()]; {
	case isSigned:
	case isInFile:
		return Receipt{}, Invalid(fmt.Errorf("the price of %q is in the policy file; remove it there", item))
	case fileErr != nil:
		return Receipt{}, Invalid(fileErr)
	default:
		return Receipt{}, Invalid(fmt.Errorf("%q has no price; see rhumb prices list", item))
	}
	r, err := s.Change(ctx, budget.PriceKind, item.String(), remove)
	const unpriced = "its requests now cost nothing, and get 403 under a budget"
	switch {
	case isInFile:
		r.Notes = append(r.Notes, "the price in the policy file applies again")
	case fileErr != nil:
		r.Warnings = append(r.Warnings, "unless it inherits another price or has one in the policy file, which could not be checked, "+unpriced)
	default:
		r.Warnings = append(r.Warnings, "unless it inherits another price, "+unpriced)
	}
	return r, err
}

// ListPrices describes all prices, sorted by model. It warns if those of the policy file are not known.
func ListPrices(ctx context.Context, s Store) (all []Price, warnings []string, err error) {
	prices, err := s.Records(ctx, budget.PriceKind)
	if err != nil {
		return nil, nil, err
	}
	book, warnings := fileBookForList(ctx, s)
	origins := map[string]Origin{}
	for item := range book.Prices {
		origins[item.String()] = fromFile
	}
	for name, c := range prices {
		book.Remove(c.Kind, name)
		origins[name] = readInto(&book, c)
	}
	for _, name := range slices.Sorted(maps.Keys(origins)) {
		item := budget.ParseItem(name)
		p := book.Prices[item]
		all = append(all, Price{item.Model, item.Provider, p.Input, p.Cached, p.Output, origins[name]})
	}
	return all, warnings, nil
}
