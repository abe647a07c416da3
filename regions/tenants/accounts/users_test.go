package accounts

import (
	"strconv"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var noon = time.Date(2030, 1, 10, 12, 0, 0, 0, time.UTC)

func ledgersOfRun(boot uint64) *Ledgers {
	return &Ledgers{Days: quota.New("a", boot, noon), Months: quota.NewMonthly("a", boot, noon)}
}

func userOf(key, name string, limits quota.Limits) Payer {
	return Payer{User: Account{Name: key, User: name, Limits: limits}}
}

// servesToken reports whether a request is admitted, and then charges it one token.
func (l *Ledgers) servesToken(p Payer) bool {
	g, _ := l.Admit(noon, Terms{Payer: p}, quota.Size{})
	if g == nil {
		return false
	}
	l.Bill(noon, p, &usage.Record{Time: noon, Tokens: usage.Tokens{Output: 1}})
	g.Use(noon, 1)
	g.End(noon)
	return true
}

func TestInventedUsersShareOneAccount(t *testing.T) {
	const apart = 10_000
	for _, limits := range []quota.Limits{{TokensPerDay: 1}, {TokensPerMonth: 1}} {
		l, served := ledgersOfRun(1), 0
		for i := range 3 * apart {
			if l.servesToken(userOf("app", strconv.Itoa(i), limits)) {
				served++
			}
		}
		const unlimited = apart + 1 // each user that was served also has the count of the period without a limit
		if counters := l.Days.Stats().Counters + l.Months.Stats().Counters; served != apart+1 || counters != 2*apart+2+unlimited {
			t.Errorf("%+v: served %d users with %d counters", limits, served, counters)
		}
		next := ledgersOfRun(2)
		next.Days.Restore(noon, l.Days.Daily(noon))
		next.Months.Restore(noon, l.Months.Daily(noon))
		if next.servesToken(userOf("app", "0", limits)) || next.servesToken(userOf("app", "new", limits)) {
			t.Errorf("%+v: a restart has freed the users", limits)
		}
		if !next.servesToken(userOf("webui", "0", limits)) || !next.servesToken(userOf("webui", "new", limits)) {
			t.Errorf("%+v: another key's users were refused", limits)
		}
	}
}

func TestAMillionUsersOfManyKeysEvictNoCount(t *testing.T) {
	slowtest.SkipShort(t, "it fills a ledger")
	l, limits := ledgersOfRun(1), quota.Limits{TokensPerDay: 1}
	subject := Payer{Key: Account{Name: "sso:bob", Limits: limits}}
	l.servesToken(subject)
	for i := range 1_000_000 {
		l.Count(noon, userOf(strconv.Itoa(i%500), strconv.Itoa(i), limits), 2)
	}
	if stats := l.Days.Stats(); stats.Evicted > 0 || l.servesToken(subject) {
		t.Errorf("counts were lost: %+v", stats)
	}
}

func TestUsersWithoutLimitsLeaveRoomForKeys(t *testing.T) {
	l := ledgersOfRun(1)
	for i := range int(quota.ForUsers) + 1000 {
		l.Count(noon, userOf("app", strconv.Itoa(i), quota.Limits{}), 1)
	}
	if counters := l.Days.Stats().Counters; counters != int(quota.ForUsers) || !l.CountsAll(quota.ForKeys) || l.CountsAll(quota.ForUsers) {
		t.Errorf("invented users have %d counters", counters)
	}
}
