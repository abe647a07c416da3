package autotls

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

const day = 24 * time.Hour

// rig is a manager with a fake authority and fake directors. The tutorial's test runs the real protocol.
type rig struct {
	*Manager
	t    *testing.T
	opts Options
	stop func()
	// wakesOften keeps the default maxWait, with which months of virtual time take seconds.
	wakesOften bool

	mu       sync.Mutex
	orders   []time.Time
	accounts map[string]bool
	faults   faults
}

type faults struct {
	authority, directors error
	revoked              bool // the authority wants every certificate renewed
	dropsName            bool
	retryAfter           time.Duration
}

func (r *rig) retryAfter() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.faults.retryAfter
}

func (r *rig) PresentChallenges(context.Context, []gossip.DNSChallenge) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.faults.directors
}

func (r *rig) wantsRenewal(context.Context, *x509.Certificate) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.faults.revoked
}

func (r *rig) order(_ context.Context, account string, names Names, _ *x509.Certificate, _ Presenter) (chain, keyPEM string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.orders, r.accounts[account] = append(r.orders, time.Now()), true
	key, keyPEM, err := newKey()
	if err = errors.Join(err, r.faults.authority); err != nil {
		return "", "", err
	}
	template := &x509.Certificate{DNSNames: names.Hosts, NotBefore: time.Now(), NotAfter: time.Now().Add(90 * day)}
	if r.faults.dropsName {
		template.DNSNames = names.Hosts[1:]
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), keyPEM, err
}

func withRig(t *testing.T, f func(r *rig)) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "acme.json")
	virtualtime.Test(t, func(t *testing.T) {
		r := &rig{t: t, accounts: map[string]bool{}, stop: func() {}}
		r.opts = Options{
			Directory: "https://acme.test/dir", StateFile: file, Names: GatewayNames("z.test", "eu"),
			Changed: func(*x509.Certificate) {}, Log: slog.New(slog.DiscardHandler),
		}
		defer func() { r.stop() }()
		f(r)
	})
}

// start starts or restarts the manager.
func (r *rig) start() {
	r.t.Helper()
	r.stop()
	r.opts.Registry = prometheus.NewRegistry()
	m, err := New(r.opts)
	if err != nil {
		r.t.Fatal(err)
	}
	r.Manager, m.authority = m, r
	if !r.wakesOften {
		m.maxWait = day
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx, r) })
	r.stop = func() { cancel(); running.Wait() }
}

func (r *rig) set(f faults) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = f
}

// expect lets time pass, checks the orders so far and the alert's metric, and returns the served certificate.
func (r *rig) expect(after time.Duration, orders int, failing float64) *x509.Certificate {
	r.t.Helper()
	<-time.After(after)
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := testutil.ToFloat64(r.failing); len(r.orders) != orders || got != failing {
		r.t.Fatalf("%d orders and failing=%v, want %d and %v", len(r.orders), got, orders, failing)
	}
	if c, err := r.GetCertificate(nil); err == nil {
		return c.Leaf
	}
	return nil
}

func TestRenewsAtTwoThirdsAndNotOnRestart(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		first := r.expect(0, 1, 0)
		r.start()
		if !r.expect(60*day-time.Minute, 1, 0).Equal(first) {
			r.t.Error("a restart changed the certificate")
		}
		if r.expect(2*time.Minute, 2, 0).Equal(first) || len(r.accounts) != 1 {
			r.t.Errorf("want a new certificate from the same account; %d accounts", len(r.accounts))
		}
		if info, err := os.Stat(r.opts.StateFile); err != nil || info.Mode().Perm() != 0o600 {
			r.t.Errorf("state file: %v, %v", info, err)
		}
	})
}

// Timers stop while a machine is suspended, so a certificate can expire during any wait.
func TestExpiryDuringASuspensionIsNoticed(t *testing.T) {
	withRig(t, func(r *rig) {
		r.wakesOften = true
		r.start()
		leaf := *r.expect(0, 1, 0)
		leaf.NotBefore, leaf.NotAfter = leaf.NotBefore.Add(-100*day), leaf.NotAfter.Add(-100*day)
		aged := *r.current.Load()
		aged.Leaf = &leaf
		r.current.Store(&aged)
		r.expect(15*time.Second, 2, 0)
	})
}

func TestFailedRenewalKeepsTheCertificateAndAlerts(t *testing.T) {
	for name, f := range map[string]faults{"an error": {authority: errors.New("down")}, "a wrong certificate": {dropsName: true}} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.start()
				first := r.expect(0, 1, 0)
				r.set(f)
				if !r.expect(60*day+4*time.Hour, 9, 1).Equal(first) {
					r.t.Error("the old certificate is not served")
				}
				for i := 6; i < len(r.orders); i++ {
					if r.orders[i].Sub(r.orders[i-5]) <= time.Hour {
						r.t.Errorf("six failed orders within an hour: %v", r.orders[i-5:i+1])
					}
				}
				r.set(faults{})
				if r.expect(time.Hour, 10, 0).Equal(first) {
					r.t.Error("not renewed after the repair")
				}
			})
		})
	}
}

func TestRetryAfterOutlastsARestart(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set(faults{authority: errors.New("rate limited"), retryAfter: 3 * time.Hour})
		r.start()
		r.expect(time.Hour, 1, 1)
		r.start()
		r.expect(2*time.Hour-time.Second, 1, 1)
		r.expect(time.Second, 2, 1)
		r.set(faults{})
		r.opts.Directory = "https://other.test/dir"
		r.start()
		r.expect(0, 3, 0)
	})
}

func TestARestartTriesOnceAndKeepsTheBackoff(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set(faults{authority: errors.New("down")})
		r.start()
		r.expect(time.Hour, 5, 1)
		r.start()
		r.expect(0, 6, 1)
		r.expect(time.Hour-time.Second, 6, 1)
	})
}

func TestRenewalInformationIsReadWhenTheAuthoritySays(t *testing.T) {
	for asked, want := range map[time.Duration]time.Duration{0: 6 * time.Hour, time.Second: time.Minute, 9 * time.Hour: 9 * time.Hour} {
		withRig(t, func(r *rig) {
			r.set(faults{retryAfter: asked})
			r.start()
			r.expect(6*time.Hour, 1, 0)
			r.set(faults{revoked: true})
			r.expect(want-time.Second, 1, 0)
			r.expect(time.Second, 2, 0)
		})
	}
}

func TestOrdersNothingWithoutDirectors(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set(faults{directors: errors.New("none")})
		r.start()
		if r.expect(time.Hour, 0, 1) != nil {
			r.t.Error("there is a certificate")
		}
		r.set(faults{})
		r.expect(directorsRetry, 1, 0)
	})
}

func TestOrdersEarly(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.expect(0, 1, 0)
		r.SetNames(GatewayNames("z.test", "eu", "eu.example.test"))
		if err := r.expect(0, 2, 0).VerifyHostname("eu.example.test"); err != nil {
			r.t.Error(err)
		}
		r.opts.Directory = "https://other.test/dir"
		r.start()
		r.expect(0, 3, 0)
		r.set(faults{revoked: true})
		r.expect(day, 7, 0) // even an authority that always asks gets only four orders a day
	})
}

func TestStateFileProblems(t *testing.T) {
	withRig(t, func(r *rig) {
		if err := os.WriteFile(r.opts.StateFile, []byte(`{"version": 1, "account_`), 0o600); err != nil {
			r.t.Fatal(err)
		}
		r.start()
		r.expect(0, 1, 0)
		r.opts.StateFile = filepath.Join(filepath.Dir(r.opts.StateFile), "missing", "acme.json")
		r.start()
		if r.expect(day, 2, 1) == nil {
			r.t.Error("a certificate that cannot be stored is not served")
		}
		if err := os.Mkdir(filepath.Dir(r.opts.StateFile), 0o700); err != nil {
			r.t.Fatal(err)
		}
		r.expect(saveRetry, 2, 0)
		r.start()
		r.expect(0, 2, 0)
	})
}

func TestNames(t *testing.T) {
	n := GatewayNames("z.test", "eu", "eu.region.z.test", "chat.z.test", "chat.eu.z.test", "lb.example.test")
	if got, want := strings.Join(n.Hosts, " "), "eu.region.z.test eu.route.z.test z.test *.z.test chat.eu.z.test lb.example.test"; got != want {
		t.Errorf("names = %s, want %s", got, want)
	}
	for host, want := range map[string]string{"z.test": "z.test", "eu.route.z.test": "eu.route.z.test", "notz.test": "eu.region.z.test"} {
		if got := n.recordName(host); got != "_acme-challenge."+want {
			t.Errorf("%s is proved at %s", host, got)
		}
	}
	var sets []string
	for i := range 20 {
		sets = append(sets, fmt.Sprint(GatewayNames("z.test", fmt.Sprint("r", i)).Hosts), fmt.Sprint(RedirectorNames("z.test", fmt.Sprint("ns", i)).Hosts))
	}
	if slices.Sort(sets); len(slices.Compact(sets)) != 40 {
		t.Error("two members order the same set of names")
	}
}
