package budget

import (
	"cmp"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestWhichUsageACorrectionCovers(t *testing.T) {
	correction := func(number int64, item string, price usage.Money) Correction {
		return Correction{
			Number: number, Item: ParseItem(item), Price: Price{Input: price * Unit}, Since: "2026-12-10", Made: "2026-12-20",
			Models: []core.ModelName{ParseItem(item).Model},
		}
	}
	route := correction(4, "chat", 9)
	route.Targets = []core.ModelName{"target"}
	terms := Terms{HasPrices: true, Free: []core.ModelName{"free"}}
	terms.Corrections = terms.Corrections.With(route, correction(1, "llama", 2), correction(2, "llama", 3), correction(3, "llama via acme", 7))
	for name, c := range map[string]struct {
		model, sought, first, last string
		knew, hosted               int64
		cost, want                 usage.Money
		warning                    string
	}{
		"the latest wins":            {sought: "llama", cost: 100, want: 3},
		"before its first day":       {sought: "llama", first: "09", cost: 100, want: 100},
		"an agent that is cut off":   {sought: "llama", first: "25", knew: 1, cost: 2, want: 3},
		"a later price":              {sought: "llama", knew: 2, cost: 5, want: 5},
		"an adapter":                 {sought: "tuned\tllama", cost: 100, want: 3},
		"an adapter's own price":     {sought: "tuned", cost: 5, want: 5},
		"a route":                    {sought: "new\tchat", want: 9},
		"a model before its route":   {sought: "llama\tchat", cost: 100, want: 3},
		"a provider":                 {sought: "llama via acme\tllama", cost: 100, want: 7},
		"no price":                   {model: "new", sought: "new", warning: `1000000 tokens of "new" had no price`},
		"a month":                    {sought: "llama", first: "01", last: "31", cost: 100, want: 100, warning: "only as a whole"},
		"an unknown correction":      {sought: "llama", knew: 8, cost: 5, want: 5, warning: "not known here"},
		"older":                      {model: "llama", cost: 100, want: 3},
		"older, afterwards":          {model: "llama", first: "21", cost: 5, want: 5},
		"older, at a provider":       {model: "llama", hosted: 1, cost: 5, want: 5, warning: "by provider"},
		"older, perhaps on a route":  {model: "target", cost: 5, want: 5, warning: "by route"},
		"older and free":             {model: "free"},
		"older and without any cost": {model: "new", warning: "had no price"},
		"the remedy has all flags":   {model: "new", warning: "prices set MODEL --input PRICE --output PRICE --since 2026-12-10"},
	} {
		lot := usage.Lot{
			Basis: usage.Basis{Sought: c.sought, Found: c.cost > 0, Correction: c.knew},
			First: "2026-12-" + cmp.Or(c.first, "10"), Last: "2026-12-" + cmp.Or(c.last, c.first, "10"),
		}
		bill := NewBill(terms)
		got := bill.Add(&usage.Row{Model: c.model, Input: million, Hosted: c.hosted, Cost: c.cost * Unit}, &lot)
		var report usage.Report
		bill.Annotate(&report)
		warnings := strings.Join(report.Warnings, "\n")
		if got.Cost != c.want*Unit || got.Recharge-got.Refund != (c.want-c.cost)*Unit {
			t.Errorf("%s: got %+v, want a cost of %d", name, got, c.want)
		}
		isNamed := len(report.Corrections) > 0
		if !strings.Contains(warnings, c.warning) || (warnings == "") != (c.warning == "") || isNamed != (c.want != c.cost) {
			t.Errorf("%s: got %+v, want the warning %q", name, report, c.warning)
		}
	}
}

func TestTotalOfAnySize(t *testing.T) {
	price := Price{Input: 2_500_000, Cached: 400_000, Output: maxPrice}
	for row, want := range map[usage.Row]usage.Money{
		{Input: 1}: 3, {Input: 1, Cached: 1}: 0, {Input: 3e15, Cached: 1e15}: 54e14, {Output: math.MaxInt64}: math.MaxInt64,
	} {
		if got := price.total(&row); got != want {
			t.Errorf("%+v costs %d, want %d", row, got, want)
		}
	}
}

func TestAdjustedBalance(t *testing.T) {
	for name, c := range map[string]struct{ counted, recorded, refund, recharge, want usage.Money }{
		"lowered":                      {1000, 1000, 900, 9, 110},
		"the count was partly lost":    {100, 1000, 900, 9, 110},
		"the totals lack some":         {1005, 1000, 900, 9, 115},
		"many corrections of much":     {6e6, 6e6, 24e6, 23e6, 5e6 + 1},
		"the count has stopped rising": {2e7, 2e7, 2e7, 1, 1e7},
	} {
		now := time.Date(2026, 12, 10, 0, 0, 0, 0, time.UTC)
		months, a := quota.NewMonthly("", 0, now), Account{Name: "alice"}
		months.Spend(now, a.MoneyID(), int64(c.counted*Unit))
		for range 2 {
			a.Adjust(months, now, c.recorded*Unit, Adjustment{c.refund * Unit, c.recharge * Unit})
		}
		months.Spend(now, a.MoneyID(), int64(Unit))
		if got, _ := a.Balance(months, now); usage.Money(got) != c.want*Unit {
			t.Errorf("%s: got %v, want %d", name, usage.Money(got), c.want)
		}
		if got, _ := a.Balance(months, now.AddDate(0, 1, 0)); got != 0 {
			t.Errorf("%s: the next month starts at %d", name, got)
		}
	}
}
