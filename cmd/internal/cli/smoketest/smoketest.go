// Package smoketest sends tiny requests along a client's full path to a region: DNS,
// connection, TLS, API key and inference. apis.go finds a request that the model serves.
package smoketest

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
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
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/checkpass"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// timeout is the time limit for one request. A ready model produces one token within a second, so a request
// that queues for this long counts as a failure.
const timeout = 30 * time.Second

// maxBody is how much of a response is read.
const maxBody = 1 << 20

// slowLookup is the time from which a lookup is reported. Stub resolvers repeat a query only after a second or more,
// usually five, and a recursion with a cold cache takes less.
const slowLookup = 2 * time.Second

// Options configures how regions are reached. Zone is required.
type Options struct {
	Zone   string
	Scheme string // https or http
	Port   uint16 // 0 uses the scheme's default
	Key    string // an API key; empty sends none
	// Operator, if set, signs the requests, which then need no key and count nowhere.
	Operator *fleet.Identity
	// Resolver is the DNS server to query. The zero value uses the system resolver.
	Resolver netip.AddrPort
	Roots    *tls.Config // nil trusts the system's roots
}

// Result is the outcome of one request. Times are in milliseconds since its start.
type Result struct {
	Region string  `json:"region"`
	Model  string  `json:"model"`
	Name   float64 `json:"name_ms"`  // DNS lookup done
	Ready  float64 `json:"ready_ms"` // connected, including TLS
	First  float64 `json:"first_ms"` // first response byte
	All    float64 `json:"all_ms"`   // response complete
	Failed string  `json:"failed,omitempty"`
	// ServedBy is the region whose pod answered, if the gateway named it.
	ServedBy string `json:"served_by,omitempty"`
	// Untested says why the model was not run, although the request has reached one of its pods.
	Untested string `json:"untested,omitempty"`
	// Skipped is the reason why the request was not sent, or why its failure does not count.
	Skipped string `json:"skipped,omitempty"`
}

// anyRegion is the Region of a request to a model's DNS name.
const anyRegion = "(any)"

// Spilled reports whether the request was answered by another region than it was sent to.
func (t *Result) Spilled() bool {
	return t.Failed == "" && t.Region != anyRegion && t.ServedBy != "" && t.ServedBy != t.Region
}

func (t *Result) outcome() string {
	var notes []string
	switch {
	case t.Failed != "":
		return t.Failed
	case t.Skipped != "":
		return "skipped: " + t.Skipped
	case t.Spilled():
		notes = append(notes, "spilled over to "+t.ServedBy)
	case t.Region == anyRegion && t.ServedBy != "":
		notes = append(notes, "served by "+t.ServedBy)
	}
	if t.Untested != "" {
		notes = append(notes, t.Untested)
	}
	if t.Name >= float64(slowLookup.Milliseconds()) {
		notes = append(notes, "slow DNS: a resolver or name server did not answer")
	}
	return cmp.Or(strings.Join(notes, "; "), "ok")
}

// Results holds one Result per region and model.
type Results []Result

// Failed returns the number of failed requests.
func (all Results) Failed() (n int) {
	for _, t := range all {
		if t.Failed != "" {
			n++
		}
	}
	return n
}

// String formats the results as a table.
func (all Results) String() string {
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
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", t.Region, t.Model, ms(t.Name), ms(t.Ready), ms(t.First), ms(t.All), t.outcome())
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return strings.TrimRight(b.String(), "\n")
}

// Check sends a tiny request to a model in a region.
func (o *Options) Check(ctx context.Context, region, model string) Result {
	return o.check(ctx, region+".route", Result{Region: region, Model: model})
}

// CheckName sends a tiny request to a model at its label in the zone, wherever the directors send that.
func (o *Options) CheckName(ctx context.Context, label, model string) Result {
	return o.check(ctx, label, Result{Region: anyRegion, Model: model})
}

// response is what a request has got. Its status is 0 if there was none.
type response struct {
	status   int
	body     []byte
	servedBy string // the region of the pod that sent it; empty if a gateway did
}

// measure sends one request over a new connection, and returns t with its outcome.
func (o *Options) measure(ctx context.Context, t Result, label string, r request) (Result, response) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	since := func() float64 { return float64(time.Since(start).Microseconds()) / 1000 }
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSDone:              func(httptrace.DNSDoneInfo) { t.Name = since() },
		GotConn:              func(httptrace.GotConnInfo) { t.Ready = since() },
		GotFirstResponseByte: func() { t.First = since() },
	})
	got, err := o.send(ctx, label, t.Region, t.Model, r)
	if t.All = since(); err != nil {
		t.Failed = err.Error()
	} else {
		t.ServedBy = got.servedBy
	}
	return t, got
}

func (o *Options) send(ctx context.Context, label, region, model string, r request) (got response, err error) {
	host := label + "." + strings.TrimSuffix(o.Zone, ".")
	if o.Port != 0 {
		host = net.JoinHostPort(host, strconv.Itoa(int(o.Port)))
	}
	to := url.URL{Scheme: o.Scheme, Host: host, Path: r.path}
	req, err := http.NewRequestWithContext(ctx, r.method, to.String(), strings.NewReader(r.body))
	if err != nil {
		return got, err
	}
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	if o.Key != "" {
		req.Header.Set("Authorization", "Bearer "+o.Key)
	}
	dial := o.dial
	if o.Operator != nil {
		if region == anyRegion {
			if region, dial, err = o.findGateway(ctx, to); err != nil {
				return got, err
			}
		}
		req.Header.Set(checkpass.Header, checkpass.Issue(o.Operator, core.RegionID(region), core.ModelName(model), time.Now()))
	}
	res, err := o.do(req, dial)
	if err != nil {
		return got, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxBody))
	got = response{status: res.StatusCode, body: body}
	if res.Header.Get("Rhumb-Reason") == "" {
		got.servedBy = res.Header.Get("Rhumb-Region")
	}
	excerpt := strings.Join(strings.Fields(string(body[:min(len(body), 200)])), " ")
	switch {
	case res.StatusCode != http.StatusOK:
		return got, fmt.Errorf("%s: %s", res.Status, excerpt)
	case err != nil:
		return got, err
	case !hasOutput(res.Header.Get("Content-Type"), body):
		return got, fmt.Errorf("%s without a model's output: %q", res.Status, excerpt)
	}
	return got, nil
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// findGateway returns the region to which a name leads now, and a function that connects to the same address again.
func (o *Options) findGateway(ctx context.Context, at url.URL) (region string, redial dialFunc, err error) {
	var reached atomic.Value
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { reached.Store(c.Conn.RemoteAddr().String()) }})
	at.Path = "/v2/health/live"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), http.NoBody)
	if err != nil {
		return "", nil, err
	}
	res, err := o.do(req, o.dial)
	if err != nil {
		return "", nil, err
	}
	_ = res.Body.Close()
	return res.Header.Get("Rhumb-Region"), func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, reached.Load().(string))
	}, nil
}

// do sends a request over a new connection.
func (o *Options) do(req *http.Request, dial dialFunc) (*http.Response, error) {
	c := http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true, DialContext: dial, TLSClientConfig: o.Roots, ForceAttemptHTTP2: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := c.Do(req)
	if inner, ok := errors.AsType[*url.Error](err); ok {
		err = inner.Err // omit the URL; the result already names the region
	}
	return res, err
}

// dial connects to a name in the zone. It looks the name up as an absolute one. Otherwise a Kubernetes pod, which has
// ndots:5, would first try each of its search domains, and wait for those that nobody answers.
func (o *Options) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{}
	if o.Resolver.IsValid() {
		dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, o.Resolver.String())
		}}
	}
	return dialer.DialContext(ctx, network, net.JoinHostPort(host+".", port))
}

// hasOutput reports whether a response body is the result of inference, and not an error or some other server's page.
func hasOutput(contentType string, body []byte) bool {
	var fields map[string]any
	var list []any
	switch {
	case strings.HasPrefix(contentType, "audio/"), strings.HasPrefix(http.DetectContentType(body), "audio/"):
		return len(body) > 0
	case len(body) == maxBody: // an image
		return strings.Contains(contentType, "json")
	case json.Unmarshal(body, &list) == nil:
		return len(list) > 0
	default:
		return json.Unmarshal(body, &fields) == nil && len(fields) > 0 && fields["error"] == nil
	}
}
