package autotls

import (
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"
)

const (
	// directorsRetry is the interval between checks that the directors can serve challenges.
	directorsRetry = 2 * time.Second
	// saveRetry is the interval between attempts to write the state file.
	saveRetry = time.Minute
	// minWait is the least time between two steps.
	minWait = time.Second
	// maxWait is how soon a certificate that became due during a suspension is noticed.
	maxWait = 15 * time.Second
	// minAskInterval and maxRetryAfter keep a wrong Retry-After from causing a flood of requests, or an expiry.
	minAskInterval = time.Minute
	maxRetryAfter  = 24 * time.Hour
)

// backoff describes the orders that have failed in a row. A restart may follow a repair, so it waits only for NotBefore.
type backoff struct {
	Order     string    `json:"order"` // the authority and the names
	Failures  uint      `json:"failures"`
	NotBefore time.Time `json:"not_before"` // from the authority's Retry-After
}

// recordFailure returns the wait before the next order. At most five fail in any hour, which is what Let's Encrypt
// allows for one name and account. A random part separates members that have failed together.
func (b *backoff) recordFailure(retryAfter time.Duration, began, now time.Time) time.Duration {
	delays := []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour}
	delay := delays[min(b.Failures, uint(len(delays)-1))]
	b.Failures++
	b.NotBefore = now.Add(retryAfter)
	return max(retryAfter, began.Add(delay).Sub(now)) + rand.N(min(delay, time.Minute))
}

// parseRetryAfter returns the delay in a Retry-After header, or 0 if it has none.
func parseRetryAfter(value string, now time.Time) time.Duration {
	at, _ := http.ParseTime(value) // long past after an error
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		at = now.Add(time.Duration(seconds) * time.Second)
	}
	return min(max(0, at.Sub(now)), maxRetryAfter)
}

// renewalTime returns the time at which a third of a certificate's life is left.
func renewalTime(leaf *x509.Certificate) time.Time {
	return leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 3)
}

// askInterval returns the interval at which the authority is asked whether it wants a certificate renewed early, as
// it does before a revocation (RFC 9773). It also bounds the rate of such renewals.
func askInterval(leaf *x509.Certificate) time.Duration {
	return min(6*time.Hour, leaf.NotAfter.Sub(leaf.NotBefore)/2)
}

// checkIssued returns an error if a new certificate would have to be replaced at once, which would otherwise repeat
// without a delay.
func checkIssued(leaf *x509.Certificate, names Names, now time.Time) error {
	switch {
	case !names.coveredBy(leaf):
		return fmt.Errorf("the authority issued a certificate for %v, but the order was for %v", leaf.DNSNames, names.Hosts)
	case !now.Before(renewalTime(leaf)):
		return fmt.Errorf("the new certificate, valid until %s, is already due for renewal; check this machine's clock", leaf.NotAfter.Format(time.RFC3339))
	}
	return nil
}
