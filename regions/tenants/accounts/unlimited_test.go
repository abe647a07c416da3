package accounts

import (
	"strconv"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var oneToken = usage.Record{Time: noon, Tokens: usage.Tokens{Output: 1}, Cost: 1000}

func TestKeysWithoutLimitsEvictNoBudget(t *testing.T) {
	slowtest.SkipShort(t, "it crowds a ledger")
	l := ledgersOfRun(1)
	limited := Payer{Key: Account{Name: "alice", Limits: quota.Limits{TokensPerMonth: 1}}}
	l.servesToken(limited)
	for i := range 400_000 {
		if i == 100_000 && !l.CountsAll(quota.ForKeys) {
			t.Error("100,000 keys do not fit")
		}
		l.Bill(noon, Payer{Key: Account{Name: strconv.Itoa(i)}}, &oneToken)
	}
	if stats := l.Months.Stats(); stats.Evicted > 0 || l.servesToken(limited) {
		t.Errorf("counts were lost: %+v", stats)
	}
	if shown := l.Counted(noon, Account{Name: "399999"}); len(shown) > 0 {
		t.Errorf("a key that was not counted is shown %v", shown)
	}
}

func TestCountingWithoutLimitsAllocatesNothing(t *testing.T) {
	l, p := ledgersOfRun(1), Payer{Key: Account{Name: "alice"}, Team: Account{Name: "research", IsTeam: true}}
	if n := testing.AllocsPerRun(100, func() {
		l.Bill(noon, p, &oneToken)
		l.Count(noon, p, 1)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
