package autotls

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// orderTimeout bounds one order, and requestTimeout each of its requests.
	orderTimeout   = 5 * time.Minute
	requestTimeout = 30 * time.Second
	// lookupWait keeps the records of a failed validation for a resolver that is still trying directors that are down.
	// Without them it gets SERVFAIL from the others and goes on for minutes, which also fails the next order.
	lookupWait = 5 * time.Second
)

// client is an ACME authority. It is not safe for concurrent use.
type client struct {
	opts      Options
	transport http.RoundTripper
	wait      time.Duration // see retryAfter
	alpn      alpnSolver
}

func newClient(o Options) *client {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: o.Trust.Clone(), IdleConnTimeout: requestTimeout}
	return &client{opts: o, transport: transport}
}

// session returns a protocol client without the nonces of earlier orders, which have expired.
func (c *client) session() *acme.Client {
	c.wait = 0
	sender := &http.Client{Transport: c, Timeout: requestTimeout}
	return &acme.Client{Directory: c.opts.Directory, HTTPClient: sender, UserAgent: "rhumb", PollInterval: time.Second}
}

// RoundTrip notes the Retry-After of errors, which acmez discards, and of renewal information, which is read with GET.
// In other responses the header only paces the polling of one order.
func (c *client) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := c.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if res.StatusCode >= http.StatusBadRequest || r.Method == http.MethodGet {
		c.wait = max(c.wait, parseRetryAfter(res.Header.Get("Retry-After"), time.Now()))
	}
	return res, nil
}

func (c *client) retryAfter() time.Duration { return c.wait }

func (c *client) order(ctx context.Context, accountKey string, names Names, replaces *x509.Certificate, via Presenter) (chain, keyPEM string, err error) {
	solvers := map[string]acmez.Solver{acme.ChallengeTypeTLSALPN01: &c.alpn}
	if names.zone != "" {
		solver := &dnsSolver{names: names, via: via}
		defer solver.withdraw(ctx)
		solvers = map[string]acmez.Solver{acme.ChallengeTypeDNS01: solver}
	}
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	session := acmez.Client{Client: c.session(), ChallengeSolvers: solvers}
	account, err := c.account(ctx, session.Client, accountKey)
	if problem, _ := errors.AsType[acme.Problem](err); problem.Type == acme.ProblemTypeExternalAccountRequired {
		err = fmt.Errorf("%w; set acme.eab_key_id and acme.eab_key_file", err)
	}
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
	params.Profile = c.opts.Profile
	chains, err := session.ObtainCertificate(ctx, params)
	problem, _ := errors.AsType[acme.Problem](err)
	isUnproven := problem.Type == acme.ProblemTypeDNS || problem.Type == acme.ProblemTypeUnauthorized
	switch {
	case names.zone == "" && (isUnproven || problem.Type == acme.ProblemTypeConnection || problem.Type == acme.ProblemTypeTLS):
		return "", "", fmt.Errorf("%w; each of agent.acme.hosts must resolve to this machine, and its port 443 must lead to the gateway without a proxy that ends TLS", err)
	case isUnproven:
		wakeup.Sleep(ctx, lookupWait)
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
	if c.opts.EABKeyID != "" {
		if known, err := session.GetAccount(ctx, account); err == nil { // some authorities accept a binding only once
			return known, nil
		}
		macKey, err := ReadEABKey(c.opts.EABKeyFile)
		if err != nil {
			return acme.Account{}, err
		}
		if err := account.SetExternalAccountBinding(ctx, session, acme.EAB{KeyID: c.opts.EABKeyID, MACKey: macKey}); err != nil {
			return acme.Account{}, err
		}
	}
	return session.NewAccount(ctx, account)
}

// ReadEABKey returns the MAC key of an external account binding, in base64url without padding.
func ReadEABKey(file string) (string, error) {
	key, err := userfile.ReadLine(file)
	if err != nil {
		return "", err
	}
	key = strings.TrimRight(key, "=")
	if _, err := base64.RawURLEncoding.DecodeString(key); err != nil {
		return "", fmt.Errorf("%s does not contain a key in base64url", file)
	}
	return key, nil
}

// wantsRenewal treats an error as no, because authorities need not offer this service.
func (c *client) wantsRenewal(ctx context.Context, leaf *x509.Certificate) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	info, err := c.session().GetRenewalInfo(ctx, leaf)
	return err == nil && time.Now().After(info.SelectedTime)
}
