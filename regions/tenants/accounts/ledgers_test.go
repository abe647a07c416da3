package accounts

import (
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
