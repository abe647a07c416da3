package budget

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Clients can invent any number of users, and a full ledger forgets accounts. A key's users are therefore numbered as they
// appear in the ledger's period, and only the first have accounts of their own. The numbers are counts in that ledger, so
// they are shared and saved with it.

const (
	// maxUsers is how many users of one key have their own accounts.
	maxUsers = 10_000
	// oneCount is the smallest amount that ledgers share.
	oneCount = 1000
)

// usersApart returns how many users of each key have their own accounts in a ledger with so many counters. A user takes a
// counter for each agent, so in a large fleet the number must fall before the ledger is full, at 524,288.
func usersApart(counters int) int64 {
	switch {
	case counters < 300_000:
		return maxUsers
	case counters < 450_000:
		return maxUsers / 20
	default:
		return 0
	}
}

// Room returns how far a ledger may fill while it counts for the account without a limit.
func (a Account) Room() quota.Room {
	if a.User != "" {
		return quota.ForUsers
	}
	return quota.ForKeys
}

// UserAccount returns the account of a key's user. Requests that name none share one.
func UserAccount(key, user string) Account {
	return Account{Name: key, User: cmp.Or(user, usage.UnnamedUser)}
}

func (a Account) numberID() string { return a.ID() + "\x00number" }

// Enroll gives a user the key's next number, unless the user has one or none is left. Calls must not be concurrent.
func (a Account) Enroll(l *quota.Ledger, now time.Time) {
	if l.Highest(now, a.numberID()) > 0 {
		return
	}
	countID := a.Name + "\x00users"
	if enrolled, _ := l.Balance(now, countID); enrolled/oneCount < usersApart(l.Stats().Counters) {
		l.Spend(now, countID, oneCount)
		l.Raise(now, a.numberID(), enrolled+oneCount)
	}
}

// CountedAs returns a user's own account, or the one that the key's further users share.
func (a Account) CountedAs(l *quota.Ledger, now time.Time) Account {
	if number := l.Highest(now, a.numberID()) / oneCount; number == 0 || number > usersApart(l.Stats().Counters) {
		a.User = usage.OtherUsers
	}
	return a
}
