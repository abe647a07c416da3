// Package quota enforces limits per API key across a fleet: requests per minute, concurrent
// streams, tokens per minute and tokens per day. It also keeps the counts for monthly limits; see [NewMonthly].
//
// Each process has a [Ledger]. It counts the requests that the process admitted, and holds a copy
// of every other process's counts. A request is checked against the sum, so admission never waits
// for the network. Only the process that admitted a request changes its counts, and they only grow
// until they expire, so copies can be merged in any order and any number of times.
//
// The package performs no I/O and reads no clock. Package gossip carries a ledger's messages, and
// package quotafile saves its daily or monthly counts.
//
// Read limits.go, ledger.go and counter.go for the state, admit.go for the decision, and
// report.go and repair.go for the exchange between processes.
package quota

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// MaxCount is the highest value of a limit or of a count in a [Message]. It is low enough that
// the sum of all counts for a key cannot overflow.
const MaxCount = 10_000_000_000_000

// partsPerCount is the number of parts into which a monthly ledger divides a count. A part of a budget is the
// smallest [usage.Money].
const partsPerCount = 1000

const maxBudget usage.Money = MaxCount * partsPerCount

// Limits are the fleet-wide limits of one key or team. A zero field means no limit.
type Limits struct {
	// RequestsPerMinute limits the requests admitted in any 60 seconds.
	RequestsPerMinute int64 `json:"RequestsPerMinute"`
	// ConcurrentStreams limits the requests in progress, whether or not their responses are streamed.
	ConcurrentStreams int64 `json:"ConcurrentStreams"`
	// TokensPerMinute limits the input and output tokens used in any 60 seconds.
	TokensPerMinute int64 `json:"TokensPerMinute"`
	// TokensPerDay limits the input and output tokens used since midnight UTC.
	TokensPerDay int64 `json:"TokensPerDay"`
	// TokensPerMonth and Budget limit the tokens and their cost in a calendar month, in UTC. A gateway enforces them;
	// [Ledger.Admit] does not. JSON omits them if they are zero, so that a key's digest equals that of earlier releases.
	TokensPerMonth int64       `json:"TokensPerMonth,omitzero"`
	Budget         usage.Money `json:"Budget,omitzero"`
}

// Validate returns the name of the first invalid setting, as it is spelled in a keys file, and an
// error of the form "problem; remedy".
func (l Limits) Validate() (setting string, err error) {
	for _, s := range []struct {
		name  string
		value int64
	}{
		{"requests_per_minute", l.RequestsPerMinute},
		{"concurrent_streams", l.ConcurrentStreams},
		{"tokens_per_minute", l.TokensPerMinute},
		{"tokens_per_day", l.TokensPerDay},
		{"tokens_per_month", l.TokensPerMonth},
	} {
		if s.value < 0 || s.value > MaxCount {
			return s.name, fmt.Errorf("%s %d is out of range; write 0 (no limit) to %d", s.name, s.value, int64(MaxCount))
		}
	}
	if l.Budget < 0 || l.Budget > maxBudget {
		return "budget", fmt.Errorf("the budget is out of range; write at most %v, or use a larger unit for prices and budgets", maxBudget)
	}
	return "", nil
}
