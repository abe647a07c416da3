package retry

import "time"

// Budgets bound the load that retries add. Retries after a lost pod are limited to a share of the requests in flight, so
// that clients do not notice one crash but a wave of crashes cannot double the load. Retries after errors are limited
// to a share of arrivals.

const (
	// budgetSpan is the length of the budgets' sliding window.
	// After the retry of an error has failed too, the budget for errors is enforced for this long.
	budgetSpan = 10 * time.Second
	// deathNum/deathDen is the budget for retries after lost pods, and deathLeast its minimum.
	// These retries may reach 30% of the running and queued requests per window, which covers the
	// loss of one pod in three. At least 3 are allowed, for small pools.
	deathNum, deathDen, deathLeast = 3, 10, 3
	// errorNum/errorDen is the budget for retries after pod errors, and errorLeast its minimum.
	// These retries may reach 10% of the window's requests (Google's SRE book, chapter 21). At
	// least 3 are allowed.
	errorNum, errorDen, errorLeast = 1, 10, 3
	// doubtNum/doubtDen is the budget for retries after errors that the request itself may have
	// caused, and doubtLeast its minimum. These retries may reach 5% of the window's requests. At
	// least 3 are allowed. Clients can provoke such errors, so these retries must not drain the
	// other budgets.
	doubtNum, doubtDen, doubtLeast = 1, 20, 3
)

// Budget holds one model's retry budgets. The zero value is full. It has no lock or clock.
type Budget struct {
	requests, deaths, errors, doubts window
}

// Request counts an arrival.
func (b *Budget) Request(now time.Time) { b.requests.add(now) }

// Death reserves a retry after a lost pod and reports whether the budget allows it. running is
// the number of requests in flight.
func (b *Budget) Death(now time.Time, running int) bool {
	return b.deaths.take(now, max(deathLeast, running*deathNum/deathDen))
}

// Error reserves a retry after a pod error and reports whether the budget allows it.
func (b *Budget) Error(now time.Time) bool {
	return b.errors.take(now, max(errorLeast, b.requests.sum(now)*errorNum/errorDen))
}

// ReserveDoubtful reserves a retry after an error that the request may have caused, and reports whether
// the budget allows it.
func (b *Budget) ReserveDoubtful(now time.Time) bool { return b.doubts.take(now, b.doubtLimit(now)) }

func (b *Budget) doubtLimit(now time.Time) int {
	return max(doubtLeast, b.requests.sum(now)*doubtNum/doubtDen)
}

// Refund returns a retry reserved with [Budget.ReserveDoubtful] if that retry succeeded,
// since the work was done only once. A pod that fails every request thus cannot
// exhaust the budget; only retries that fail again use it up.
func (b *Budget) Refund(now time.Time) { b.doubts.refund(now) }

// parts is the number of buckets per window. A bucket expires as a whole, so a retry may count
// against its budget for up to a tenth of the window longer than budgetSpan.
const parts = 10

// window is a sliding window counter.
type window struct {
	counts [parts + 1]int // one extra for the partial newest bucket
	begins time.Time      // start of the newest bucket
	newest int
}

func (w *window) roll(now time.Time) {
	const part = budgetSpan / parts
	passed := now.Sub(w.begins)
	if w.begins.IsZero() || passed >= budgetSpan+part {
		*w = window{begins: now}
		return
	}
	for ; passed >= part; passed -= part {
		w.newest = (w.newest + 1) % len(w.counts)
		w.counts[w.newest] = 0
		w.begins = w.begins.Add(part)
	}
}

func (w *window) add(now time.Time) {
	w.roll(now)
	w.counts[w.newest]++
}

func (w *window) sum(now time.Time) int {
	w.roll(now)
	n := 0
	for _, c := range w.counts {
		n += c
	}
	return n
}

// take counts an event if the window has fewer than limit, and reports whether it did.
func (w *window) take(now time.Time, limit int) bool {
	if w.sum(now) >= limit {
		return false
	}
	w.counts[w.newest]++
	return true
}

// refund removes the most recent event.
func (w *window) refund(now time.Time) {
	w.roll(now)
	for i := range w.counts {
		if n := &w.counts[(w.newest+len(w.counts)-i)%len(w.counts)]; *n > 0 {
			*n--
			return
		}
	}
}
