package agent

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// secureOptions is like options for a region that serves and forwards over TLS, and reports its problems.
func (m *members) secureOptions(id core.RegionID, model string, pair tls.Certificate, trust *tls.Config) (Options, []*tritontest.Pod) {
	o, pods := m.options(id, model)
	o.Endpoints[0].Scheme = "https"
	o.Gossip = m.gossip(string(id)+"/agent-1", fleet.Request{Role: fleet.RoleRegion, Name: string(id), Grant: fleet.Grant{Endpoints: o.Endpoints}})
	o.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	o.SpillTLS = trust.Clone()
	o.SpillTLS.ServerName = "example.com"
	o.Logger = diagnostics.Attach(nil, "test")
	return o, pods
}

func (m *members) startSecure(o Options, pods []*tritontest.Pod) *site {
	s := m.start(o, pods)
	s.scheme = "https"
	s.client.Transport.(*http.Transport).TLSClientConfig = o.SpillTLS.Clone()
	return s
}

// linkedPair is a fleet in virtual time in which only us has the model "big", and the link from eu to us can fail.
type linkedPair struct {
	*members
	eu, us         *site
	isBlocked      atomic.Bool
	bytesPerSecond atomic.Int64 // 0 is unlimited
	isUnlisted     atomic.Bool  // the director has lost us
	isUndirected   atomic.Bool  // the director is silent
}

// withLinkedPair runs f once the regions know each other. intercept, which may be nil, is in front of the gateway of us.
func withLinkedPair(t *testing.T, intercept func(http.Handler) http.Handler, f func(*linkedPair)) {
	t.Helper()
	pair, trust := webPair(t)
	inVirtualTime(t, func(m *members) {
		m.count, m.token = 1, time.Second
		g := &linkedPair{members: m}
		o, pods := m.secureOptions("us", "big", pair, trust)
		o.Intercept = intercept
		g.us = m.startSecure(o, pods)
		o, pods = m.secureOptions("eu", "small", pair, trust)
		o.Dial = g.dial
		g.eu = m.startSecure(o, pods)
		<-time.After(15 * time.Second)

		ctx, cancel := context.WithCancel(m.t.Context())
		var directing sync.WaitGroup
		defer directing.Wait()
		defer cancel()
		directing.Go(func() { g.direct(ctx) })
		f(g)
	})
}

func (g *linkedPair) direct(ctx context.Context) {
	for range wakeup.Every(ctx, time.Second) {
		row := spillRowFrom("eu", "big", g.us.target(podSlots))
		if g.isUnlisted.Load() {
			row.Targets = nil
		}
		if !g.isUndirected.Load() {
			g.eu.spill.Heard(time.Now(), row)
		}
	}
}

func (g *linkedPair) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if address != g.us.Addrs()[0].String() {
		return g.memory.dial(ctx, network, address)
	}
	if g.isBlocked.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c, err := g.memory.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return thinConn{lossyConn{c, g.isBlocked.Load}, &g.bytesPerSecond}, nil
}

// thinConn limits the rate of writes that are larger than a handshake's.
type thinConn struct {
	net.Conn
	bytesPerSecond *atomic.Int64
}

func (c thinConn) Write(p []byte) (int, error) {
	if rate := c.bytesPerSecond.Load(); rate > 0 && len(p) > 4<<10 {
		<-time.After(time.Duration(len(p)) * time.Second / time.Duration(rate))
	}
	return c.Conn.Write(p)
}

// findings returns what the director knows about faulty links.
func (g *linkedPair) findings() (text string) {
	for _, member := range g.director.Reports() {
		for _, p := range member.Problems {
			if p.Kind == diagnostics.Link {
				text += p.Title + ": " + p.Cause
			}
		}
	}
	return text
}

func (g *linkedPair) awaitFinding(within time.Duration, state string) {
	g.t.Helper()
	want := fmt.Sprintf("The link from eu to us is %s: us at %s: ", state, g.us.Addrs()[0])
	g.await(within, want, func() bool { return strings.HasPrefix(g.findings(), want) })
}

func (g *linkedPair) awaitNoFinding(within time.Duration) {
	g.t.Helper()
	g.await(within, "no finding", func() bool { return g.findings() == "" })
}

func (g *linkedPair) await(within time.Duration, what string, cond func() bool) {
	g.t.Helper()
	for end := time.Now().Add(within); !cond(); <-time.After(500 * time.Millisecond) {
		if time.Now().After(end) {
			g.t.Fatalf("after %v, the findings are %q; want %s", within, g.findings(), what)
		}
	}
}

func (g *linkedPair) wantNoFindingFor(d time.Duration) {
	g.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(500 * time.Millisecond) {
		if got := g.findings(); got != "" {
			g.t.Fatalf("the director has the finding %q", got)
		}
	}
}

// ask sends eu a request for "big" that takes a second for each token. It fails the test if the client sees an informational response.
func (g *linkedPair) ask(isStreamed bool, padding, tokens int) {
	body, verb := unaryPrompt("q", tokens), "generate"
	if isStreamed {
		body, verb = prompt("q", tokens), "generate_stream"
	}
	ctx := httptrace.WithClientTrace(g.t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
		return fmt.Errorf("the client has seen status %d with %v", status, h)
	}})
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, g.eu.url("/v2/models/big/"+verb), strings.NewReader(strings.Repeat(" ", padding)+body))
	res, err := g.eu.client.Do(req)
	if err != nil {
		g.t.Error(err)
		return
	}
	if _, err := (&stream{res: res, lines: bufio.NewScanner(res.Body)}).readRemaining(); err != nil || res.StatusCode != http.StatusOK {
		g.t.Errorf("a forwarded request: %s, %v", res.Status, err)
	}
}

func TestBlockedLinkIsNamedAndRefusesRequestsAtOnce(t *testing.T) {
	withLinkedPair(t, nil, func(g *linkedPair) {
		g.wantNoFindingFor(5 * time.Second)
		g.isBlocked.Store(true)
		g.awaitFinding(45*time.Second, "blocked") // without any request

		began := time.Now()
		res, text, err := g.eu.do(http.MethodPost, g.eu.url("/v2/models/big/generate"), unaryPrompt("q", 1))
		if err != nil {
			g.t.Fatal(err)
		}
		if res.Header.Get(proxy.ReasonHeader) != "no-link" || !strings.Contains(text, "link to us is blocked") || time.Since(began) > time.Second {
			g.t.Errorf("after %v: %s, reason %q: %s", time.Since(began), res.Status, res.Header.Get(proxy.ReasonHeader), text)
		}

		g.isBlocked.Store(false)
		g.awaitNoFinding(10 * time.Second)
		g.ask(false, 0, 1)
	})
}

func TestFirstRequestBehindABlockedLinkSaysSo(t *testing.T) {
	withLinkedPair(t, nil, func(g *linkedPair) {
		g.wantNoFindingFor(45 * time.Second) // which closes the idle connection
		g.isBlocked.Store(true)
		began := time.Now()
		res, text, err := g.eu.do(http.MethodPost, g.eu.url("/v2/models/big/generate"), unaryPrompt("q", 1))
		if err != nil || res.Header.Get(proxy.ReasonHeader) != "no-link" || time.Since(began) > 15*time.Second {
			g.t.Errorf("after %v: %s, %v", time.Since(began), text, err)
		}
	})
}

func TestRegionThatIsDownIsNoBlockedLink(t *testing.T) {
	for name, notice := range map[string]func(*linkedPair){
		"the director loses it":    func(g *linkedPair) { g.isUnlisted.Store(true) },
		"the director was with it": func(g *linkedPair) { g.isUndirected.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withLinkedPair(t, nil, func(g *linkedPair) {
				g.isBlocked.Store(true) // just before the first probe
				g.wantNoFindingFor(5 * time.Second)
				notice(g)
				g.wantNoFindingFor(time.Minute)
			})
		})
	}
}

func TestSlowLinkIsNamedBeforeARequestNeedsIt(t *testing.T) {
	withLinkedPair(t, nil, func(g *linkedPair) {
		g.bytesPerSecond.Store(100e3)
		g.awaitFinding(20*time.Second, "slow")
		if got := g.findings(); !strings.HasSuffix(got, " 0.8 Mbit/s") {
			g.t.Errorf("the finding is %q", got)
		}
		g.bytesPerSecond.Store(0)
		g.awaitNoFinding(6 * time.Minute)
	})
}

func TestUploadsAreTimedLongBeforeTheirResponses(t *testing.T) {
	for _, isStreamed := range []bool{false, true} {
		refuseProbes := func(next http.Handler) http.Handler { return withoutHeaders(next, proxy.ProbeHeader) }
		withLinkedPair(t, refuseProbes, func(g *linkedPair) {
			g.bytesPerSecond.Store(100e3)
			var running sync.WaitGroup
			defer running.Wait()
			for range 2 {
				running.Go(func() { g.ask(isStreamed, 400e3, 30) })
				<-time.After(5 * time.Second)
			}
			g.awaitFinding(5*time.Second, "slow")
			if got := g.findings(); !strings.HasSuffix(got, " 0.8 Mbit/s") {
				g.t.Errorf("the finding is %q", got)
			}
		})
	}
}

// withoutHeaders hides request headers from a gateway.
func withoutHeaders(next http.Handler, headers ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, name := range headers {
			r.Header.Del(name)
		}
		next.ServeHTTP(w, r)
	})
}

func TestSlowAnswerOfAPeerWithoutReceiptsIsNoSlowLink(t *testing.T) {
	for name, intercept := range map[string]func(http.Handler) http.Handler{
		"a proxy drops the headers": func(next http.Handler) http.Handler { return withoutHeaders(next, proxy.ProbeHeader, "Rhumb-Receipt") },
		"a load balancer ends TLS": func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.TLS = nil
				next.ServeHTTP(w, r)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLinkedPair(t, intercept, func(g *linkedPair) {
				g.wantNoFindingFor(5 * time.Second)
				var running sync.WaitGroup
				for range 3 {
					running.Go(func() { g.ask(false, 400e3, 20) })
				}
				g.wantNoFindingFor(15 * time.Second)
				req := core.Query{Request: core.Request{Model: "big"}, BodyBytes: 400e3}
				if targets, _ := g.eu.spill.Targets(time.Now(), &req, nil); len(targets) != 1 || targets[0].Upload > 100*time.Millisecond {
					g.t.Errorf("while the requests run, the targets are %+v", targets)
				}
				running.Wait()
				g.wantNoFindingFor(45 * time.Second)
			})
		})
	}
}

func TestProbesAreOnlyForMembersAndCountNowhere(t *testing.T) {
	withLinkedPair(t, nil, func(g *linkedPair) {
		token := func() string { return g.eu.issueSpillToken("us", core.Query{}) }
		used := token()
		for _, c := range []struct {
			name, token  string
			size, status int
		}{
			{"a member", used, proxy.MaxProbeBytes, http.StatusNoContent},
			{"a used token", used, 10, http.StatusNotFound},
			{"no token", "", 10, http.StatusNotFound},
			{"a token for another region", g.eu.issueSpillToken("tokyo", core.Query{}), 10, http.StatusNotFound},
			{"too large", token(), proxy.MaxProbeBytes + 1, http.StatusRequestEntityTooLarge},
		} {
			res, text, err := g.us.do(http.MethodPost, g.us.url(proxy.ProbePath), strings.Repeat("x", c.size), proxy.ProbeHeader, c.token)
			if err != nil || res.StatusCode != c.status {
				g.t.Errorf("%s: %v %s %v, want status %d", c.name, res, text, err, c.status)
			}
		}
		g.wantNoFindingFor(time.Minute)
		for _, s := range []*site{g.eu, g.us} {
			families, err := s.opts.Registry.Gather()
			if err != nil {
				g.t.Fatal(err)
			}
			for _, family := range families {
				name := family.GetName()
				for _, series := range family.GetMetric() {
					isForModel := strings.Contains(series.String(), `"big"`) && strings.HasSuffix(name, "requests_total")
					if (isForModel || name == "rhumb_proxy_spilled_total" || name == "rhumb_gateway_tokens_total") && series.GetCounter().GetValue() > 0 {
						g.t.Errorf("%s counts probes in %s: %v", s.opts.Region, name, series)
					}
				}
			}
		}
	})
}
