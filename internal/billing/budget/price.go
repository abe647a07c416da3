package budget

import (
	"fmt"
	"math"
	"math/bits"
	"strings"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Unit is one whole unit of the currency.
const Unit usage.Money = 1_000_000_000

const (
	// million is the number of tokens that a price is for.
	million = 1_000_000
	// maxPrice and maxTokens, which bounds each count of one request, keep a cost from overflowing.
	maxPrice, maxTokens = million * Unit, 1 << 31
)

// Item is what a price is for: a model, or a model at one hosted provider.
type Item struct {
	Model    core.ModelName `json:"Model"`
	Provider string         `json:"Provider"`
}

const providerSeparator = " via "

// String returns the name of the item's change, such as "llama" or "llama via acme".
func (i Item) String() string {
	if i.Provider == "" {
		return string(i.Model)
	}
	return string(i.Model) + providerSeparator + i.Provider
}

// ParseItem reverses [Item.String].
func ParseItem(name string) Item {
	model, provider, _ := strings.Cut(name, providerSeparator)
	return Item{core.ModelName(model), provider}
}

// Validate returns an error of the form "problem; remedy".
func (i Item) Validate() error {
	switch {
	case i.Provider != "" && core.RegionID(i.Provider).Validate() != nil:
		return fmt.Errorf("%q is not a valid provider name; use a name in agent.providers", i.Provider)
	case i.Model == "" || ParseItem(i.String()) != i:
		return fmt.Errorf("%q is not a valid model name; use a name that /v1/models lists", i.Model)
	}
	return nil
}

// Price holds the cost of a million tokens of each kind. Zero is free.
type Price struct {
	// Input is for the part of a prompt that was not cached.
	Input  usage.Money `json:"Input"`
	Cached usage.Money `json:"Cached"`
	Output usage.Money `json:"Output"`
}

// Validate returns an error of the form "problem; remedy".
func (p Price) Validate() error {
	if min(p.Input, p.Cached, p.Output) < 0 || max(p.Input, p.Cached, p.Output) > maxPrice {
		return fmt.Errorf("a price is out of range; write 0 to %v for a million tokens", maxPrice)
	}
	return nil
}

// IsFree reports whether all tokens cost nothing.
func IsFree(p Price) bool { return p == Price{} }

// Describe returns the three amounts. It spells out 0, which is also what a shell leaves of $10.
func Describe(p Price) string {
	amount := func(m usage.Money) string {
		if m == 0 {
			return "0 (free)"
		}
		return m.String()
	}
	return fmt.Sprintf("input %s, cached %s, output %s", amount(p.Input), amount(p.Cached), amount(p.Output))
}

// Max returns the higher price for each kind of token.
func (p Price) Max(q Price) Price {
	return Price{max(p.Input, q.Input), max(p.Cached, q.Cached), max(p.Output, q.Output)}
}

// Most returns the most that the tokens can cost, whether or not the input is cached.
func (p Price) Most(input, output int64) usage.Money {
	p.Input = max(p.Input, p.Cached)
	cost, fraction := p.exactCost(usage.Tokens{Input: input, Output: output})
	return cost + min(fraction, 1)
}

// exactCost returns the cost of tokens, rounded down, and the rest in millionths of the smallest amount.
func (p Price) exactCost(t usage.Tokens) (cost, fraction usage.Money) {
	add := func(tokens int64, price usage.Money) {
		n := usage.Money(min(max(tokens, 0), maxTokens))
		cost += n * (price / million)
		fraction += n * (price % million)
	}
	cached := max(0, min(t.Cached, t.Input))
	add(t.Input-cached, p.Input)
	add(cached, p.Cached)
	add(t.Output, p.Output)
	return cost + fraction/million, fraction % million
}

// total returns the nearest amount to the cost of a row, whose counts may have any size.
func (p Price) total(row *usage.Row) usage.Money {
	var high, low uint64 = 0, million / 2
	add := func(tokens int64, price usage.Money) {
		productHigh, productLow := bits.Mul64(uint64(max(0, tokens)), uint64(price))
		sum, carry := bits.Add64(low, productLow, 0)
		low = sum
		high += productHigh + carry
	}
	cached := max(0, min(row.Cached, row.Input))
	add(row.Input-cached, p.Input)
	add(cached, p.Cached)
	add(row.Output, p.Output)
	if high >= million/2 {
		return math.MaxInt64
	}
	cost, _ := bits.Div64(high, low, million)
	return usage.Money(cost)
}

// rounding returns the most by which the costs of so many requests can differ from their total.
func (p Price) rounding(requests int64) usage.Money {
	if p.Input%million+p.Cached%million+p.Output%million == 0 {
		return 0
	}
	return usage.Money(max(1, requests))
}

// Rounder rounds costs so that the errors do not add up: it carries what it drops over to a later request. Only prices
// with more than three decimals need rounding. The zero value is ready to use, and it is safe for concurrent use.
type Rounder struct {
	fractions [1024]atomic.Uint64 // sums, by the hash of a key's ID
}

// Cost returns what the key with the given ID pays for tokens.
func (r *Rounder) Cost(key string, p Price, t usage.Tokens) usage.Money {
	cost, fraction := p.exactCost(t)
	sum := r.fractions[xxhash.Sum64String(key)%uint64(len(r.fractions))].Add(uint64(fraction))
	if sum%million < uint64(fraction) {
		cost++
	}
	return cost
}
