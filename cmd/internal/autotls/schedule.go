package autotls

import (
	"crypto/x509"
	"fmt"
	"time"
)

const (
	// directorsRetry is the interval between checks that the directors can serve challenges.
	directorsRetry = 2 * time.Second
	// saveRetry is the interval between attempts to write the state file.
	saveRetry = time.Minute
	// minWait is the least time between two steps.
	minWait = time.Second
)

// retryDelay returns the wait after a number of failed orders in a row. At most five fail in any hour, which is
// what Let's Encrypt allows for one name and account.
func retryDelay(failures int) time.Duration {
	delays := []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour}
	return delays[min(failures, len(delays))-1]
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
