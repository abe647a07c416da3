// Package expiry reports when a daemon's certificates expire, in a metric and in repeated log messages.
package expiry

import (
	"context"
	"crypto/x509"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// warnEvery is how often a certificate that is about to expire is logged.
	warnEvery = time.Hour
	// checkEvery is how often certificates are checked, and how often an expired one is logged.
	checkEvery = time.Minute
)

// Certificate is a certificate that a daemon uses.
type Certificate struct {
	Name    string // value of the metric's label
	Setting string // configuration key that names the file
	Remedy  string // how to replace it
	*x509.Certificate
}

// Monitor is a Prometheus collector of expiry times that also logs warnings. The zero value has no
// certificates. It is safe for concurrent use.
type Monitor struct {
	current   atomic.Pointer[[]Certificate]
	automatic atomic.Pointer[Certificate]
}

// Set replaces the certificates. Their names must be distinct.
func (m *Monitor) Set(all []Certificate) { m.current.Store(&all) }

// SetAutomatic replaces the certificate that the daemon renews itself, which [Monitor.Set] does not affect.
func (m *Monitor) SetAutomatic(c Certificate) { m.automatic.Store(&c) }

func (m *Monitor) certificates() (all []Certificate) {
	if configured := m.current.Load(); configured != nil {
		all = append(all, *configured...)
	}
	if c := m.automatic.Load(); c != nil {
		all = append(all, *c)
	}
	return all
}

// Run logs the certificates that have expired or are due for renewal, until ctx is canceled.
func (m *Monitor) Run(ctx context.Context, log *slog.Logger) error {
	warned := map[string]time.Time{}
	for range wakeup.Every(ctx, checkEvery) {
		now := time.Now()
		for _, c := range m.certificates() {
			attrs := []any{"certificate", c.Name, "setting", c.Setting, "expires", c.NotAfter, "remedy", c.Remedy}
			switch {
			case now.After(c.NotAfter):
				log.Error("certificate has expired", attrs...)
			case fleet.RenewalDue(c.NotBefore, c.NotAfter, now) && now.Sub(warned[c.Name]) >= warnEvery:
				warned[c.Name] = now
				log.Warn("certificate expires soon", attrs...)
			}
		}
	}
	return nil
}
