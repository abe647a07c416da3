// Package autotls obtains and renews a daemon's TLS certificate from an ACME authority (RFC 8555). The daemon makes
// its own account and keys. A fleet's member proves its names by DNS-01 challenges that the directors serve, and a lone
// gateway by TLS-ALPN-01 challenges on its own port.
//
// autotls.go has the loop, schedule.go its timing, order.go the protocol, dns.go and alpn.go the challenges, and state.go the
// stored file.
package autotls

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Presenter has the directors serve a member's challenges in place of its previous ones.
type Presenter interface {
	PresentChallenges(ctx context.Context, all []gossip.DNSChallenge) error
}

// Options configures a [Manager]. Trust, Email, Profile and the binding are optional.
type Options struct {
	// Directory is the URL of the authority's ACME directory, and Trust verifies that server.
	Directory string
	Trust     *tls.Config
	Email     string
	Profile   string
	// EABKeyID and EABKeyFile bind a new account to one that the authority already knows (RFC 8555 section 7.3.4).
	EABKeyID, EABKeyFile string

	StateFile string
	Names     Names
	// Changed is called with each certificate that the manager starts to serve.
	Changed  func(*x509.Certificate)
	Log      *slog.Logger
	Registry *prometheus.Registry
}

// authority issues certificates.
type authority interface {
	// order returns a certificate chain and its key in PEM format. replaces may be nil.
	order(ctx context.Context, accountKey string, names Names, replaces *x509.Certificate, via Presenter) (chain, key string, err error)
	// wantsRenewal reports whether the authority asks for the certificate to be renewed by now.
	wantsRenewal(ctx context.Context, leaf *x509.Certificate) bool
	// retryAfter returns how long the authority asked the client to wait after the last of these calls, or 0.
	retryAfter() time.Duration
}

// Manager keeps one certificate valid. Create it with [New].
type Manager struct {
	opts      Options
	authority authority
	alpn      *alpnSolver
	failing   prometheus.Gauge
	maxWait   time.Duration

	names   atomic.Pointer[Names]
	renamed chan struct{}
	current atomic.Pointer[tls.Certificate]

	// The remaining fields are used only by Run.
	state   state
	unsaved bool      // state differs from the file
	askAt   time.Time // when to ask the authority whether it wants an early renewal
	wanted  bool      // it does
}

// New returns a manager that serves the stored certificate, if there is one. It does not contact the authority.
func New(o Options) (*Manager, error) {
	c := newClient(o)
	m := &Manager{opts: o, authority: c, alpn: &c.alpn, renamed: make(chan struct{}, 1), failing: newFailingGauge(o.Registry), maxWait: maxWait}
	m.opts.Log = o.Log.With("component", "acme")
	m.names.Store(&o.Names)
	var err error
	if m.state, err = loadState(o.StateFile); errors.Is(err, errDamaged) {
		m.opts.Log.Warn("ignoring the ACME state file; a new certificate will be ordered", "error", err)
	} else if err != nil {
		return nil, err
	}
	if pair, err := m.state.pair(); err == nil {
		m.serve(pair)
	}
	return m, nil
}

var errNoCertificate = errors.New("the ACME authority has not issued a certificate yet")

// Secure makes a listener serve the certificate, and respond to challenges.
func (m *Manager) Secure(listener *tls.Config) {
	listener.GetCertificate, listener.GetConfigForClient = m.GetCertificate, m.alpn.configFor
}

// GetCertificate is for [tls.Config].
func (m *Manager) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if c := m.current.Load(); c != nil {
		return c, nil
	}
	return nil, errNoCertificate
}

// SetNames changes the names. If the certificate lacks one, a new one is ordered.
func (m *Manager) SetNames(names Names) {
	if old := m.names.Swap(&names); !slices.Equal(old.Hosts, names.Hosts) {
		wakeup.Notify(m.renamed)
	}
}

func (m *Manager) serve(pair *tls.Certificate) {
	m.current.Store(pair)
	m.askAt, m.wanted = time.Now().Add(askInterval(pair.Leaf)), false
	m.opts.Changed(pair.Leaf)
}

// Run obtains and renews the certificate until ctx is canceled. A failure leaves the current certificate in use.
func (m *Manager) Run(ctx context.Context, via Presenter) {
	var logged time.Time // of the last message about missing directors
	for {
		wait, err := m.step(ctx, via)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			m.failing.Set(0)
			diagnostics.Set(m.opts.Log, orderFailing.Title, orderFailing, nil)
		case errors.Is(err, errNoDirectors):
			m.failing.Set(1)
			if time.Since(logged) >= time.Minute {
				logged = time.Now()
				m.opts.Log.Info("waiting for the directors before ordering a TLS certificate", "error", err)
			}
		default:
			m.failing.Set(1)
			diagnostics.Set(m.opts.Log, orderFailing.Title, orderFailing, err)
			m.opts.Log.Error("failed to obtain or store a TLS certificate", "error", err, "retry", wait, "has_certificate", m.current.Load() != nil)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.renamed:
		case <-time.After(wait):
		}
	}
}

var orderFailing = diagnostics.Problem{
	Kind:   diagnostics.Other,
	Title:  "Cannot obtain or store a TLS certificate",
	Remedy: "Any previous certificate stays in use. In a fleet, rhumb check delegation finds the usual causes.",
}

var errNoDirectors = errors.New("the directors cannot serve challenges")

// step does what is due, and returns the time until the next step.
func (m *Manager) step(ctx context.Context, via Presenter) (wait time.Duration, err error) {
	if names := *m.names.Load(); m.isDue(ctx, names) {
		if order := fmt.Sprint(m.opts.Directory, " ", names.Hosts); m.state.Backoff.Order != order {
			m.state.Backoff = backoff{Order: order}
		}
		// A longer wait means that the clock was set back.
		if wait := time.Until(m.state.Backoff.NotBefore); wait > 0 && wait <= maxRetryAfter {
			return wait, errors.New("the authority has asked for a pause with Retry-After")
		}
		if names.zone != "" { // this check costs the authority nothing, so it can be repeated often
			if err := via.PresentChallenges(ctx, nil); err != nil {
				return directorsRetry, fmt.Errorf("%w: %w", errNoDirectors, err)
			}
		}
		began := time.Now()
		if err := m.renew(ctx, names, via); err != nil {
			if ctx.Err() == nil {
				wait = m.state.Backoff.recordFailure(m.authority.retryAfter(), began, time.Now())
				m.unsaved = true
			}
			return wait, errors.Join(err, m.save()) // also keeps the account, which the authority may have created
		}
		m.state.Backoff = backoff{}
	}
	if err := m.save(); err != nil {
		return saveRetry, err
	}
	// Timers stop while a machine is suspended, so the wait is bounded.
	return max(minWait, min(m.maxWait, time.Until(m.askAt), time.Until(renewalTime(m.current.Load().Leaf)))), nil
}

// isDue reports whether a certificate must be ordered.
func (m *Manager) isDue(ctx context.Context, names Names) bool {
	c := m.current.Load()
	if c == nil || m.state.Directory != m.opts.Directory || !names.coveredBy(c.Leaf) || !time.Now().Before(renewalTime(c.Leaf)) {
		return true
	}
	if !m.wanted && !time.Now().Before(m.askAt) {
		m.wanted = m.authority.wantsRenewal(ctx, c.Leaf)
		m.askAt = time.Now().Add(max(minAskInterval, cmp.Or(m.authority.retryAfter(), askInterval(c.Leaf))))
	}
	return m.wanted
}

// renew orders a certificate and starts to serve it.
func (m *Manager) renew(ctx context.Context, names Names, via Presenter) error {
	if m.state.AccountKey == "" {
		_, key, err := newKey()
		if err != nil {
			return err
		}
		m.state.AccountKey, m.unsaved = key, true
	}
	var replaces *x509.Certificate
	// Naming the old certificate exempts the order from rate limits, but only inside the renewal window that the
	// authority suggests. An authority that has forgotten it refuses such an order, so every other attempt omits it.
	if c := m.current.Load(); c != nil && m.state.Directory == m.opts.Directory && m.state.Backoff.Failures%2 == 0 {
		replaces = c.Leaf
	}
	next := m.state
	next.Directory = m.opts.Directory
	var err error
	if next.Chain, next.Key, err = m.authority.order(ctx, m.state.AccountKey, names, replaces, via); err != nil {
		return err
	}
	pair, err := next.pair()
	if err == nil {
		err = checkIssued(pair.Leaf, names, time.Now())
	}
	if err != nil {
		return err
	}
	m.state, m.unsaved = next, true
	m.serve(pair)
	m.opts.Log.Info("obtained a TLS certificate", "names", pair.Leaf.DNSNames, "expires", pair.Leaf.NotAfter)
	return nil
}

func (m *Manager) save() error {
	if !m.unsaved {
		return nil
	}
	err := m.state.save(m.opts.StateFile)
	m.unsaved = err != nil
	return err
}
