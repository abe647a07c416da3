package budget

import (
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Sought appends the items whose prices can apply to a model with the given names, in order and without repetitions. At a
// provider, that provider's come first. A name with Ollama's default tag also has the price of the name without it.
func Sought(items []Item, provider string, names ...core.ModelName) []Item {
	if provider != "" {
		items = appendItems(items, provider, names)
	}
	return appendItems(items, "", names)
}

func appendItems(items []Item, provider string, names []core.ModelName) []Item {
	for _, name := range names {
		if name == "" {
			continue
		}
		for _, item := range [...]Item{{name, provider}, {withoutTag(name), provider}} {
			if item.Model != "" && !slices.Contains(items, item) {
				items = append(items, item)
			}
		}
	}
	return items
}

func withoutTag(name core.ModelName) core.ModelName {
	return core.ModelName(strings.TrimSuffix(string(name), ":latest"))
}

// UsualSought is a capacity for the result of [Sought] that nearly always avoids an allocation.
const UsualSought = 8

// Find returns the first of the items that has a price.
func Find(b *Book, sought []Item) (Item, bool) {
	for _, item := range sought {
		if _, ok := b.Prices[item]; ok {
			return item, true
		}
	}
	return Item{}, false
}

// BasisOf returns the price of the first of the items that has one, and how it was found.
func BasisOf(b *Book, sought []Item) (price Price, basis usage.Basis) {
	for i, item := range sought {
		if i > 0 {
			basis.Sought += usage.BasisSeparator
		}
		basis.Sought += item.String()
		basis.Correction = max(basis.Correction, b.corrections.Latest(item).Number)
		price, basis.Found = b.Prices[item]
		if basis.Found {
			break
		}
	}
	return price, basis
}
