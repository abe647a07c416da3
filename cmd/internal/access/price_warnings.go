package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// setPrice puts a price into the survey's book, and returns the doubts about it.
func (v *survey) setPrice(ctx context.Context, s Store, item budget.Item, price budget.Price) []string {
	known := slices.Collect(maps.Values(v.book.Prices))
	if old := v.book.Prices[item]; !budget.IsFree(old) {
		known = []budget.Price{old}
	}
	unit := doubtUnit(price, known)
	if v.book.Prices == nil {
		v.book.Prices = map[budget.Item]budget.Price{}
	}
	v.book.Prices[item] = price
	names := keyring.Key{Models: []core.ModelName{item.Model}}
	if item.Provider != "" {
		names.Providers = []string{item.Provider}
	}
	unused := unmatchedNames(ctx, s, &names)
	if len(unused) == 0 {
		unused = slices.Concat(v.shadowed(item), v.unhosted(item))
	}
	return slices.Concat(unit, unused)
}

const (
	// unitFactor is the ratio of two prices that suggests different units. Cents differ by 100, and a price for a thousand
	// tokens by 1,000.
	unitFactor = 100
	// Without another price to compare with, those outside this range are doubted. It suits dollars and euros.
	leastUsualPrice, mostUsualPrice = budget.Unit / 200, 500 * budget.Unit
	unitRemedy                      = "; check that it is for a million tokens, in the unit of your budgets"
)

// doubtUnit warns if a price is far from all the others that are not free, or is unusual in itself.
func doubtUnit(price budget.Price, others []budget.Price) []string {
	size := func(p budget.Price) usage.Money { return max(p.Input, p.Output) }
	areFar := func(a, b usage.Money) bool { return min(a, b) > 0 && max(a, b) >= unitFactor*min(a, b) }
	others = slices.DeleteFunc(others, budget.IsFree)
	isNear := func(other budget.Price) bool { return !areFar(size(price), size(other)) }
	isUnusual := size(price) < leastUsualPrice || size(price) > mostUsualPrice
	switch {
	case budget.IsFree(price):
		return nil
	case price.Cached > price.Input:
		return []string{"the price of cached tokens is above that of other input" + unitRemedy}
	case areFar(price.Input, price.Output):
		return []string{fmt.Sprintf("the price differs between input and output by a factor of %d or more%s", unitFactor, unitRemedy)}
	case len(others) > 0 && !slices.ContainsFunc(others, isNear):
		return []string{fmt.Sprintf("the price differs from what was set so far by a factor of %d or more%s", unitFactor, unitRemedy)}
	case len(others) == 0 && isUnusual:
		return []string{fmt.Sprintf("a price of %v is unusual%s", size(price), unitRemedy)}
	}
	return nil
}

// applies reports whether an item's price is that of a model, if the client asks for it by the given name.
func (v *survey) applies(item budget.Item, model, asked core.ModelName) bool {
	found, _ := budget.Find(&v.book, v.names.Sought(nil, item.Provider, model, asked))
	return found == item
}

// targetsOf returns the models to which requests for a name go first.
func (v *survey) targetsOf(name core.ModelName) (models []core.ModelName) {
	route := v.names.Routes()[name]
	if route == nil {
		if v.overview != nil && v.names.Resolve(name) == nil { // it may be a route in the configuration
			name = cmp.Or(core.ModelName(v.overview.Aliases[string(name)]), name)
		}
		return []core.ModelName{v.names.Canonical(name)}
	}
	for _, t := range route.Targets {
		if t.Weight > 0 {
			models = append(models, t.Model)
		}
	}
	return models
}

// shadowed warns if an item has a price, and others take precedence for requests that name it.
func (v *survey) shadowed(item budget.Item) []string {
	_, isPriced := v.book.Prices[item]
	isOwnModel := v.names.Model(item.Model) != nil
	others := slices.DeleteFunc(v.targetsOf(item.Model), func(model core.ModelName) bool { return v.applies(item, model, item.Model) })
	if !isPriced || isOwnModel || len(others) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the price of %s does not apply to requests served by %s, whose own price comes first; change or remove that", item, SomeOf(others))}
}

// unhosted warns if an item's provider serves no model that its price applies to.
func (v *survey) unhosted(item budget.Item) []string {
	if item.Provider == "" || v.overview == nil {
		return nil
	}
	var hosted []core.ModelName
	for _, b := range v.overview.Providers {
		if b.Provider == item.Provider {
			hosted = append(hosted, v.names.Canonical(core.ModelName(b.Model)))
		}
	}
	targets := v.targetsOf(item.Model)
	isMeant := func(model core.ModelName) bool {
		return slices.Contains(targets, model) || v.applies(item, model, "")
	}
	if len(hosted) == 0 || slices.ContainsFunc(hosted, isMeant) {
		return nil
	}
	return []string{fmt.Sprintf("the price does not apply, because the provider %s does not serve %s", item.Provider, item.Model)}
}

// CheckRoutePrices warns if requests for a name, whose route has just been set or removed, lack a price or get another
// than the name's own. It is silent if no price is set.
func CheckRoutePrices(ctx context.Context, s Store, name core.ModelName) []string {
	book, err := readBook(ctx, s)
	if err != nil || len(book.Prices) == 0 {
		return nil
	}
	v := &survey{book: book}
	v.readNames(ctx, s)
	if v.names.Routes()[name] == nil && v.names.Resolve(name) == nil {
		return nil
	}
	hasPrice := func(model core.ModelName) bool {
		_, found := v.names.PriceOf(&book, "", model, name)
		return found
	}
	warnings := v.shadowed(budget.Item{Model: name})
	if lacking := slices.DeleteFunc(v.targetsOf(name), hasPrice); len(lacking) > 0 {
		warnings = append(warnings, fmt.Sprintf("there is no price for %s, so keys under a budget get 403 there, and others are not charged; set one with rhumb prices set", SomeOf(lacking)))
	}
	return warnings
}

// readLimits returns the use of the fullest limits, or of one key's and its team's. It only serves warnings, and is empty
// after an error.
func readLimits(ctx context.Context, s Store, key string) (all usage.Limits) {
	_ = s.Fetch(ctx, "/api/v1/limits?limit=500&key="+url.QueryEscape(key), &all)
	return all
}

// hasPeriod reports whether l has a daily or monthly limit, which counts the use from before it was set.
func hasPeriod(l quota.Limits) bool {
	return l.TokensPerDay != 0 || l.TokensPerMonth != 0 || l.Budget != 0
}

// checkSpent warns of each daily or monthly limit of an account that is used up, and for a key of those of its team.
func checkSpent(ctx context.Context, s Store, a budget.Account) (warnings []string) {
	var all usage.Limits
	if a.IsTeam {
		all.Teams = slices.DeleteFunc(readLimits(ctx, s, "").Teams, func(t usage.KeyLimits) bool { return t.Team != a.Name })
	} else {
		all = readLimits(ctx, s, a.Name)
	}
	for _, limit := range []struct{ name, warning string }{
		{"tokens_per_day", "today's tokens are used up for %s, so requests are refused until 00:00 UTC"},
		{"tokens_per_month", "this month's tokens are used up for %s, so requests are refused until next month"},
		{"budget", spentWarning},
	} {
		if spent := budget.UsedUp(all, limit.name); len(spent) > 0 {
			warnings = append(warnings, fmt.Sprintf(limit.warning, SomeOf(spent)))
		}
	}
	return warnings
}

const spentWarning = "this month's budget is used up for %s, so only requests to free models are served"
