package totals

import (
	"context"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	now      = time.Date(2030, 1, 10, 12, 0, 0, 0, time.UTC)
	alice    = budget.Account{Name: "alice"}
	research = budget.Account{Name: "research", IsTeam: true}
)

func clock() time.Time { return now }

// books holds a daemon's totals and counts.
type books struct {
	store        *Store
	days, months *quota.Ledger
}

func newBooks() *books {
	b := &books{New("", clock), quota.New("", 1, now), quota.NewMonthly("", 1, now)}
	b.store.Begin("")
	return b
}

func (b *books) ledgerOf(m budget.Measure) *quota.Ledger {
	if m == budget.DayTokens {
		return b.days
	}
	return b.months
}

// bill adds a request of alice to the totals. A token costs 1.
func (b *books) bill(daysAgo int, tokens int64, isCounted bool) {
	b.store.Add(&usage.Record{
		Time: now.AddDate(0, 0, -daysAgo), Key: alice.Name, Team: research.Name, Model: "m", Pod: "p", Outcome: usage.Served,
		Tokens: usage.Tokens{Output: tokens}, Cost: usage.Money(tokens) * budget.Unit, Pricing: usage.Basis{Sought: "m", Found: true, Counted: isCounted},
	})
}

func (b *books) count(a budget.Account, m budget.Measure, tokens int64) {
	a.Spend(b.ledgerOf(m), now, m, m.Amount(tokens, usage.Money(tokens)*budget.Unit))
}

func (b *books) expect(t *testing.T, a budget.Account, want [len(measures)]int64) {
	t.Helper()
	for i, m := range measures {
		if got, _ := b.ledgerOf(m).Balance(now, a.IDOf(m)); got != want[i]*m.Amount(1, budget.Unit) {
			t.Errorf("%v, count %q: %d parts, want %d tokens", a, m, got, want[i])
		}
	}
}

func TestCountsAgreeWithTheBillAfterAnUpgrade(t *testing.T) {
	b := newBooks()
	b.bill(20, 5000, false) // last month
	b.bill(3, 700, false)
	b.bill(0, 30, false)
	b.count(alice, budget.MonthTokens, 730) // she had this limit all month,
	b.count(research, budget.MonthCost, 30) // and her team has had a budget since this morning
	for round := range int64(3) {
		b.bill(0, 1, true)
		for _, m := range measures {
			b.count(alice, m, 1)
			b.count(research, m, 1)
		}
		FindBackfill(b.store, now).Enter(b.days, b.months, clock)
		b.expect(t, alice, [...]int64{31 + round, 731 + round, 731 + round})
		b.expect(t, research, [...]int64{31 + round, 731 + round, 731 + round})
	}
	limits := quota.Limits{TokensPerDay: 33}
	if b.days.Check(now, alice.ID(), limits, quota.Size{}) == "" {
		t.Error("a daily limit ignores the backfill")
	}
}

func TestCountsThatAreStillOnTheirWayAreNotBackfilled(t *testing.T) {
	b := newBooks()
	b.bill(0, 100, true)
	if FindBackfill(b.store, now) != nil {
		t.Error("counted usage needs a backfill")
	}
	b.bill(0, 7, false)
	FindBackfill(b.store, now).Enter(b.days, b.months, clock)
	b.expect(t, alice, [...]int64{7, 7, 7})
}

func TestUsersAreBackfilledFromEarlierRecords(t *testing.T) {
	b := newBooks()
	for user, isCounted := range map[string]bool{"ana": false, "ben": true} {
		b.store.Add(&usage.Record{
			Time: now, Key: alice.Name, User: user, Model: "m", Pod: "p", Outcome: usage.Served, Tokens: usage.Tokens{Output: 30},
			Cost: 30 * budget.Unit, Pricing: usage.Basis{Sought: "m", Found: true, Counted: true, UserCounted: isCounted},
		})
	}
	FindBackfill(b.store, now).Enter(b.days, b.months, clock)
	b.expect(t, budget.UserAccount(alice.Name, "ana"), [...]int64{30, 30, 30})
	b.expect(t, budget.UserAccount(alice.Name, "ben"), [...]int64{0, 0, 0}) // its counts are on their way
	b.expect(t, alice, [...]int64{0, 0, 0})
}

func TestCrowdedLedgerBackfillsOnlyLimits(t *testing.T) {
	b := newBooks()
	for i := 0; b.months.Has(quota.ForKeys); i++ {
		b.months.Spend(now, strconv.Itoa(i), 1)
	}
	b.bill(3, 700, false)
	b.bill(1, 30, false)
	b.count(alice, budget.MonthTokens, 30)
	FindBackfill(b.store, now).Enter(b.days, b.months, clock)
	b.expect(t, alice, [...]int64{0, 730, 0})
	b.expect(t, research, [...]int64{0, 0, 0})
}

func TestRepricerWaitsForTheCountsOfAnOlderAgent(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := newBooks()
		b.bill(0, 30, false)
		k := Repricer{
			Totals: func() (*Store, error) { return b.store, nil }, Book: func() *budget.Book { return nil },
			Days: b.days, Months: b.months, CountsLag: 5 * time.Second, Now: clock,
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(time.Second, func() { b.count(alice, budget.DayTokens, 30) })
		if err := k.Run(ctx); err != nil {
			t.Fatal(err)
		}
		b.expect(t, alice, [...]int64{30, 30, 30})
	})
}
