package budget

import (
	"encoding/json"
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestParseMoney(t *testing.T) {
	for text, want := range map[string]usage.Money{"0": 0, "0.20": Unit / 5, " 500\r\n": 500 * Unit, "0.000000001": 1, "1.5000000000": 3 * Unit / 2} {
		if got, err := ParseMoney(text); got != want || err != nil {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for cause, texts := range map[string][]string{
		"comma": {"0,20", "1,000", "1.000,50"}, "currency sign": {"$5", "5 €"}, "negative": {"-5", "−0.2", "-$5"}, "empty": {""},
		"not a plain": {"00", ".50", "bash.20", "1e3", "1/3", "NaN", "5 USD", "0x10", "1 000", "５"},
		"decimals":    {"0.0000000001"}, "thousands": {"1.000", "2.500"}, "too large": {"9223372037"},
	} {
		for _, text := range texts {
			if got, err := ParseMoney(text); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%q: got %v, %v, want an error with %q", text, got, err, cause)
			}
		}
	}
}

func FuzzParseMoney(f *testing.F) {
	for _, seed := range []string{"0.20", "0,20", "$5", "-1", "200M", "9223372036.854775807"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseMoney(text)
		if err != nil {
			return
		}
		want, ok := new(big.Rat).SetString(strings.TrimSpace(text))
		if again, _ := ParseMoney(got.String()); !ok || again != got || want.Cmp(big.NewRat(int64(got), int64(Unit))) != 0 {
			t.Fatalf("got %v and then %v, want %v", got, again, want)
		}
	})
}

func TestCost(t *testing.T) {
	var r Rounder
	llama := Price{Input: Unit / 5, Cached: Unit / 50, Output: 3 * Unit / 5}
	for tokens, want := range map[usage.Tokens]usage.Money{
		{Input: 1000, Cached: 400, Output: 50}: 600*200 + 400*20 + 50*600,
		{Input: 10, Cached: 99}:                10 * 20,
		{Input: 10, Cached: -5, Output: -1}:    10 * 200,
	} {
		if got := r.Cost("a", llama, tokens); got != want {
			t.Errorf("%+v cost %v, want %v", tokens, got, want)
		}
	}
	if got := (Price{maxPrice, maxPrice, maxPrice}).Most(math.MaxInt64, math.MaxInt64); got != 2*maxTokens*Unit {
		t.Errorf("the largest request costs %v", got)
	}
}

func TestAMillionTinyRequestsCostThePrice(t *testing.T) {
	for _, price := range []usage.Money{1, Unit / 10_000, 37_500_000} {
		var r Rounder
		var sum usage.Money
		for range million {
			sum += r.Cost("a", Price{Input: price}, usage.Tokens{Input: 1})
		}
		if sum != price {
			t.Errorf("got %v, want %v", sum, price)
		}
	}
}

func TestBook(t *testing.T) {
	var b Book
	set := func(kind, name, record string) error {
		return b.Set(kind, name, func(into any) error { return json.Unmarshal([]byte(record), into) })
	}
	for name, record := range map[string]string{"base": `{"Input":1}`, "base via acme": `{"Input":2}`, "free": `{}`} {
		if err := set(PriceKind, name, record); err != nil {
			t.Fatal(err)
		}
	}
	for item, want := range map[Item]usage.Money{{"tuned", ""}: Unit, {"tuned", "other"}: Unit, {"free", "acme"}: 2 * Unit, {"free", ""}: 0} {
		if got, basis := BasisOf(&b, Sought(nil, item.Provider, item.Model, "base")); !basis.Found || got.Input != want {
			t.Errorf("%v: got %v, %v, want %v", item, got, basis.Found, want)
		}
	}
	if err := set(TeamKind, "research", `{"Limits":{"Budget":500}}`); err != nil || b.Teams["research"].Limits.Budget != 500*Unit {
		t.Fatalf("got %v, %v", b.Teams, err)
	}
	if err := set(TeamKind, "research", `{"Limits":{"TokensPerMonth":-1}}`); err == nil || len(b.Teams) > 0 {
		t.Errorf("an invalid change left %v, %v", b.Teams, err)
	}
}

func TestFind(t *testing.T) {
	book := Book{Prices: map[Item]Price{{"smol", ""}: {Input: 1}, {"base", "acme"}: {Input: 2}}}
	for provider, want := range map[string]usage.Money{"": 1, "other": 1, "acme": 2} {
		if got, found := Find(&book, Sought(nil, provider, "smol:latest", "base")); !found || book.Prices[got].Input != want {
			t.Errorf("provider %q: got %+v, %t; want an input price of %d", provider, got, found, want)
		}
	}
	if got, found := Find(&book, Sought(nil, "", "base")); found {
		t.Errorf("the fleet has a provider's price, %+v", got)
	}
}
