package accounts

import (
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestLateRecordSparesTheNewMonth(t *testing.T) {
	newYear := time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC)
	payers := []Payer{
		{Key: Account{Name: "alice", Limits: quota.Limits{TokensPerMonth: 100}}},
		{Team: Account{Name: "research", IsTeam: true, Limits: quota.Limits{Budget: budget.Unit}}},
	}
	for recorded, wantAdmitted := range map[time.Time]bool{newYear.Add(-time.Second): true, newYear: false} {
		for _, payer := range payers {
			l := Ledgers{Months: quota.NewMonthly("eu/a", 1, newYear.Add(-time.Hour))}
			l.Bill(newYear, payer, &usage.Record{Time: recorded, Tokens: usage.Tokens{Output: 100}, Cost: budget.Unit})
			if grant, _ := l.Admit(newYear, Terms{Payer: payer}, quota.Size{}); (grant != nil) != wantAdmitted {
				t.Errorf("%+v after a record of %v: admitted is %t, want %t", payer, recorded, grant != nil, wantAdmitted)
			}
		}
	}
}

func TestRequestThatIsEndingCountsAsSpentOrReserved(t *testing.T) {
	now := time.Date(2025, time.January, 2, 0, 0, 0, 0, time.UTC)
	terms := Terms{Payer: Payer{Key: Account{Name: "alice", Limits: quota.Limits{TokensPerMonth: 100}}}}
	size := quota.Size{Input: 1, Choices: 1, Output: 99}
	for round := range 200 {
		l := Ledgers{Days: quota.New("eu/a", 1, now), Months: quota.NewMonthly("eu/a", 1, now)}
		first, _ := l.Admit(now, terms, size)
		var ending sync.WaitGroup
		ending.Go(func() {
			l.Bill(now, terms.Payer, &usage.Record{Time: now, Tokens: usage.Tokens{Input: 1, Output: 99}})
			first.End(now)
		})
		for {
			second, _ := l.Admit(now, terms, size)
			if second == nil {
				break
			}
			if second.IsReserved() {
				t.Fatalf("round %d: a second request starts, although the first one uses up the month", round)
			}
			second.End(now)
		}
		ending.Wait()
	}
}

// Each scrape of the metrics reads the monthly limits of all keys.
func BenchmarkUsedThisMonth(b *testing.B) {
	now := time.Date(2025, time.January, 2, 0, 0, 0, 0, time.UTC)
	l, key := Ledgers{Months: quota.NewMonthly("eu/a", 1, now)}, Account{Name: "alice", Limits: quota.Limits{TokensPerMonth: 100}}
	l.Bill(now, Payer{Key: key}, &usage.Record{Time: now, Tokens: usage.Tokens{Output: 10}})
	b.ReportAllocs()
	for b.Loop() {
		l.UsedThisMonth(now, key)
	}
}
