// Package smoketest makes one short request to each region for each model, the whole way that a client
// goes: name, connection, TLS, key, and the first token.
package smoketest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// patience is for a whole answer of one token: a model that is loaded gives it in a second, and one
// behind a queue is worth knowing.
const patience = 30 * time.Second

// Options say how regions are reached. Zone is required.
type Options struct {
	Zone   string
	Scheme string // https or http
	Port   uint16 // 0 is the scheme's own
	Key    string // an API key; empty sends none
	// Resolver is whom to ask for the regions' names; zero is the system's.
	Resolver netip.AddrPort
	Roots    *tls.Config // nil trusts the system's roots
}

// Trial is one request, with the time from its beginning to the end of each step, in milliseconds.
type Trial struct {
	Region string  `json:"region"`
	Model  string  `json:"model"`
	Name   float64 `json:"name_ms"`  // the region's addresses are known
	Ready  float64 `json:"ready_ms"` // the connection is there, with TLS
	First  float64 `json:"first_ms"` // the answer begins
	All    float64 `json:"all_ms"`   // it has ended
	Failed string  `json:"failed,omitempty"`
}

// Trials are those of all regions.
type Trials []Trial

// Failed is how many of them did.
func (all Trials) Failed() (n int) {
	for _, t := range all {
		if t.Failed != "" {
			n++
		}
	}
	return n
}

// String is a table.
func (all Trials) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tMODEL\tDNS\tCONNECTED\tFIRST BYTE\tTOTAL\tRESULT")
	ms := func(v float64) string {
		if v == 0 {
			return "-"
		}
		return strconv.FormatFloat(v, 'f', 0, 64) + " ms"
	}
	for _, t := range all {
		result := t.Failed
		if result == "" {
			result = "ok"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", t.Region, t.Model, ms(t.Name), ms(t.Ready), ms(t.First), ms(t.All), result)
	}
	_ = w.Flush() // into memory
	return strings.TrimRight(b.String(), "\n")
}

// Make makes the request for a model to a region, on a connection of its own, for a single token.
func (o *Options) Make(ctx context.Context, region, model string) Trial {
	t := Trial{Region: region, Model: model}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	began := time.Now()
	since := func() float64 { return float64(time.Since(began).Microseconds()) / 1000 }
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSDone:              func(httptrace.DNSDoneInfo) { t.Name = since() },
		GotConn:              func(httptrace.GotConnInfo) { t.Ready = since() },
		GotFirstResponseByte: func() { t.First = since() },
	})
	if err := o.ask(ctx, region, model); err != nil {
		t.Failed = err.Error()
	}
	t.All = since()
	return t
}

func (o *Options) ask(ctx context.Context, region, model string) error {
	host := region + ".route." + strings.TrimSuffix(o.Zone, ".")
	if o.Port != 0 {
		host = net.JoinHostPort(host, strconv.Itoa(int(o.Port)))
	}
	to := url.URL{Scheme: o.Scheme, Host: host, Path: "/v2/models/" + model + "/generate"}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), strings.NewReader(`{"text_input":"Hello","parameters":{"max_tokens":1,"stream":false}}`))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if o.Key != "" {
		req.Header.Set("Authorization", "Bearer "+o.Key)
	}
	dialer := net.Dialer{}
	if o.Resolver.IsValid() {
		dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, o.Resolver.String())
		}}
	}
	c := http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext, TLSClientConfig: o.Roots, ForceAttemptHTTP2: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := c.Do(req)
	if err != nil {
		if inner := (*url.Error)(nil); errors.As(err, &inner) {
			err = inner.Err // the URL is the region's
		}
		return err
	}
	defer func() { _ = res.Body.Close() }()
	said, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", res.Status, strings.TrimSpace(string(said[:min(len(said), 200)])))
	}
	return err
}
