package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// localURL returns the URL at which this machine reaches the listener at addr.
func localURL(addr netip.AddrPort) string {
	if addr.Addr().IsUnspecified() {
		addr = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), addr.Port())
	}
	return "http://" + addr.String()
}

// clientURL is like localURL, but with a certificate it uses HTTPS and a name that the certificate lists.
func clientURL(addr netip.AddrPort, c *tls.Config) string {
	if c == nil {
		return localURL(addr)
	}
	leaf := leafOf(c)
	plain := strings.TrimPrefix(localURL(addr), "http://")
	if host, _, _ := net.SplitHostPort(plain); leaf != nil && leaf.VerifyHostname(host) != nil {
		for _, name := range leaf.DNSNames {
			if !strings.HasPrefix(name, "*") {
				return "https://" + net.JoinHostPort(name, strconv.Itoa(int(addr.Port())))
			}
		}
	}
	return "https://" + plain
}

// leafOf returns the certificate that a listener shows, or nil while it waits for an automatic one.
func leafOf(c *tls.Config) *x509.Certificate {
	if len(c.Certificates) > 0 {
		return c.Certificates[0].Leaf
	}
	if pair, err := c.GetCertificate(new(tls.ClientHelloInfo)); err == nil {
		return pair.Leaf
	}
	return nil
}

// listenNotice returns the start-up message, with a warning if no client has a key, or if other machines can reach
// addr without a key or TLS.
func listenNotice(addr netip.AddrPort, o *agent.Options) string {
	text := fmt.Sprintf("Listening on %s. Waiting for a backend with a ready model.\n", addr)
	if o.Keys != nil && len(o.Issuers) == 0 && !hasAnyKey(o) {
		text += "Every client is refused, because there are no API keys. Run rhumb keys create NAME, or start with --require-keys=false.\n"
	}
	switch {
	case addr.Addr().IsLoopback():
	case o.Keys == nil:
		text += "Warning: there are no API keys, so anyone who can reach this address can use the backends. To require one, run rhumb keys create NAME.\n"
	case o.TLS == nil:
		text += "Warning: API keys cross the network unencrypted. Set agent.acme, or add --tls-cert and --tls-key, unless a proxy in front provides TLS.\n"
	}
	return text
}

// hasAnyKey reports whether the keys file or the signed changes have a key that is not revoked.
func hasAnyKey(o *agent.Options) bool {
	for id := range o.Keys.IDs() {
		if !o.Changes.InForce(changeset.Key, id).Remove {
			return true
		}
	}
	signed, _ := o.Changes.Page(changeset.Key, 0, math.MaxInt)
	return slices.ContainsFunc(signed, func(c changeset.Change) bool { return !c.Remove })
}

// announce completes s with an example request and prints it, once a model is ready and any certificate is there.
func announce(ctx context.Context, cmd *cobra.Command, a *agent.Agent, secure *tls.Config, s serving, hasKeys func() bool) error {
	for {
		if model, frontend, ok := a.Ready(); ok && (secure == nil || leafOf(secure) != nil) {
			s.URL = clientURL(a.Addrs()[0], secure)
			s.Model, s.Example = model, exampleRequest(s.URL, model, frontend)
			if s.hasKeys = hasKeys(); s.hasKeys {
				s.Example += " \\\n" + `    -H "Authorization: Bearer $OPENAI_API_KEY"`
			}
			return show(cmd, s)
		}
		if !wakeup.Sleep(ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// serving is the output of rhumb serve.
type serving struct {
	URL       string         `json:"url"`
	Model     core.ModelName `json:"model"`
	Example   string         `json:"example"`
	Dashboard string         `json:"dashboard"`

	TokenFile string `json:"token_file,omitempty"` // set if the link lacks the generated token

	status  string // the command that shows the gateway's status
	hasKeys bool
}

// newBanner describes a gateway. found means that admin commands find it in the state directory.
func newBanner(adminAddr string, o *agent.Options, found bool) serving {
	s := serving{Dashboard: "http://" + adminAddr, status: "rhumb status"}
	if o.Admin.TLS != nil {
		s.Dashboard = "https://" + adminAddr
	}
	if stored := home.StoredContext(); !found || stored.IsFleet() || o.Admin.TLS != nil {
		s.status += " --admin " + strings.TrimPrefix(s.Dashboard, "http://")
	}
	return s
}

// signIn adds a generated admin token to the dashboard's link if the output is a terminal. Any other output may be a log
// that others read, so it only names the token's file.
func (s *serving) signIn(o admin.Options, tokenFile string, isWatched bool) {
	switch {
	case !o.Generated:
	case isWatched:
		s.Dashboard += "/#/?token=" + url.QueryEscape(o.Token)
	default:
		s.TokenFile = tokenFile
	}
}

// String returns the text form.
func (s serving) String() string {
	text := fmt.Sprintf("Ready at %s. Try:\n\n  %s\n\nSee %s for the dashboard, or run %s.", s.URL, s.Example, s.Dashboard, s.status)
	if s.hasKeys && s.TokenFile != "" {
		text += "\nThe dashboard's token is in " + s.TokenFile + "."
	}
	return text
}

// exampleRequest returns a shell command that sends a request to model. The model's name comes from a
// backend and is not trusted, so it is escaped and quoted.
func exampleRequest(base string, model core.ModelName, frontend core.Frontend) string {
	path, body := "/v2/models/"+url.PathEscape(string(model))+"/generate", `{"text_input":"Hello","max_tokens":32}`
	if frontend == core.OpenAI {
		name, _ := json.Marshal(model) // strings always marshal
		path, body = "/v1/chat/completions", `{"model":`+string(name)+`,"messages":[{"role":"user","content":"Hello"}],"max_tokens":32}`
	}
	return "curl " + shell.Quote(base+path) + " -H 'Content-Type: application/json' \\\n    -d " + shell.Quote(body)
}

// newServeLogger returns a logger for a terminal. It omits attributes
// that matter only in a fleet and adds a hint to common connection errors.
func newServeLogger(w io.Writer, level slog.Leveler) *slog.Logger {
	replace := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "component" || a.Key == "region" {
			return slog.Attr{}
		}
		switch v := a.Value.Any().(type) {
		case time.Time:
			return slog.String(a.Key, v.Format(time.TimeOnly))
		case error:
			if a.Key == "err" && errors.Is(v, io.ErrUnexpectedEOF) {
				break // a request failed, so the backend has passed its health checks and its URL is right
			}
			if hint := backendHint(v); hint != "" {
				return slog.Group("", a.Key, v.Error(), "hint", hint)
			}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: replace}))
}

// backendHint returns the likely remedy for a failure to reach a backend, or "".
func backendHint(err error) string {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "start the backend or correct the port in --backend; rhumb keeps trying"
	case errors.As(err, new(*net.DNSError)):
		return "check the host name in --backend; rhumb keeps trying"
	case errors.As(err, new(tls.RecordHeaderError)):
		return "the backend does not use TLS; write http:// in --backend"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "use a host name that the certificate lists, and set SSL_CERT_FILE if its CA is private"
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "the backend closed the connection; if it uses TLS, write https:// in --backend"
	default:
		return ""
	}
}
