package autotls

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/rhumb-lb/rhumb/gossip"
)

const (
	// orderTimeout bounds one order, and requestTimeout each of its requests.
	orderTimeout   = 5 * time.Minute
	requestTimeout = 30 * time.Second
	// cacheWait lets a resolver's copy of a challenge name expire, which may hold only another
	// region's values. Directors serve these records with a TTL of one second.
	cacheWait = 2 * time.Second
)

// client is an ACME authority.
type client struct {
	opts Options
	http *http.Client
}

func newClient(o Options) *client {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: o.Trust.Clone(), IdleConnTimeout: requestTimeout}
	return &client{opts: o, http: &http.Client{Transport: transport, Timeout: requestTimeout}}
}

// session returns a protocol client without the nonces of earlier orders, which have expired.
func (c *client) session() *acme.Client {
	return &acme.Client{Directory: c.opts.Directory, HTTPClient: c.http, UserAgent: "rhumb", PollInterval: time.Second}
}

func (c *client) order(ctx context.Context, accountKey string, names Names, replaces *x509.Certificate, via Presenter) (chain, keyPEM string, err error) {
	solver := &solver{names: names, via: via}
	defer solver.withdraw(ctx)
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	session := acmez.Client{Client: c.session(), ChallengeSolvers: map[string]acmez.Solver{acme.ChallengeTypeDNS01: solver}}
	account, err := c.account(ctx, session.Client, accountKey)
	if err != nil {
		return "", "", fmt.Errorf("register with %s: %w", c.opts.Directory, err)
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return "", "", err
	}
	csr, err := acmez.NewCSR(key, names.Hosts)
	if err != nil {
		return "", "", err
	}
	params, err := acmez.OrderParametersFromCSR(account, csr)
	if err != nil {
		return "", "", err
	}
	params.Replaces = replaces
	chains, err := session.ObtainCertificate(ctx, params)
	problem, _ := errors.AsType[acme.Problem](err)
	switch {
	case problem.Type == acme.ProblemTypeDNS || problem.Type == acme.ProblemTypeUnauthorized:
		return "", "", fmt.Errorf("%w; run rhumb check delegation %s", err, names.zone)
	case err != nil:
		return "", "", err
	case len(chains) == 0:
		return "", "", errors.New("the authority returned no certificate")
	}
	return string(chains[0].ChainPEM), keyPEM, nil
}

// account returns the account of a key, which the authority creates if it has none.
func (c *client) account(ctx context.Context, session *acme.Client, keyPEM string) (acme.Account, error) {
	key, err := parseKey(keyPEM)
	if err != nil {
		return acme.Account{}, err
	}
	account := acme.Account{PrivateKey: key, TermsOfServiceAgreed: true}
	if c.opts.Email != "" {
		account.Contact = []string{"mailto:" + c.opts.Email}
	}
	return session.NewAccount(ctx, account)
}

// wantsRenewal treats an error as no, because authorities need not offer this service.
func (c *client) wantsRenewal(ctx context.Context, leaf *x509.Certificate) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	info, err := c.session().GetRenewalInfo(ctx, leaf)
	return err == nil && time.Now().After(info.SelectedTime)
}

// solver collects the challenges of an order and presents them together.
type solver struct {
	names     Names
	via       Presenter
	records   []gossip.DNSChallenge
	presented int // number of records that the directors have
}

// Present implements acmez.Solver.
func (s *solver) Present(_ context.Context, c acme.Challenge) error {
	s.records = append(s.records, gossip.DNSChallenge{Name: s.names.recordName(c.Identifier.Value), Value: c.DNS01KeyAuthorization()})
	return nil
}

// Wait implements acmez.Waiter. It is called for each challenge, after Present has been called for all.
func (s *solver) Wait(ctx context.Context, _ acme.Challenge) error {
	if s.presented == len(s.records) {
		return nil
	}
	if err := s.via.PresentChallenges(ctx, s.records); err != nil {
		return err
	}
	s.presented = len(s.records)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(cacheWait):
		return nil
	}
}

// CleanUp implements acmez.Solver. The records are removed together, by withdraw.
func (*solver) CleanUp(context.Context, acme.Challenge) error { return nil }

func (s *solver) withdraw(ctx context.Context) {
	if len(s.records) > 0 {
		_ = s.via.PresentChallenges(ctx, nil) // records that stay behind expire
	}
}
