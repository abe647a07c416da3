package node

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/director/internal/probeclient"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// distantGateway is a region with two agents and one HTTPS address, which a prober and an address monitor watch in
// virtual time. Set its exported fields before calling start.
type distantGateway struct {
	RTT    time.Duration
	Loss   float64 // of packets, in each direction
	Curves []tls.CurveID

	t           *testing.T
	prober      *prober
	server      *http.Server
	listener    *memnet.Listener
	roots       *x509.CertPool
	certificate atomic.Pointer[tls.Certificate]
	intercept   atomic.Pointer[probeclient.DialFunc] // replaces the listener for new connections
	muted       atomic.Bool                          // the second agent's gossip does not arrive

	dials, fullHandshakes, signed, live, bytes atomic.Int64

	mu     sync.Mutex
	random *rand.Rand
}

const gatewayHost = "eu.region.inference.test"

func (g *distantGateway) start(t *testing.T) {
	m := newMembers(t)
	g.t, g.roots, g.random, g.listener = t, x509.NewCertPool(), rand.New(rand.NewPCG(1, 2)), memnet.Listen(&net.TCPAddr{})
	g.issue(gatewayHost, time.Hour)
	agent, respondent := m.fakeMember(fleet.RoleRegion, "eu"), challenge.NewRespondent("eu", fleet.NewRoots(m.fleet))
	g.server = &http.Server{ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != challenge.Path {
			g.live.Add(1)
			return
		}
		g.signed.Add(1)
		answer, _ := respondent.Respond(r.FormValue("nonce"), agent, time.Now()) // an empty one fails the probe
		_, _ = w.Write(answer)
	})}
	secure := &tls.Config{CurvePreferences: g.Curves, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		g.fullHandshakes.Add(1)
		return g.certificate.Load(), nil
	}}
	p, as := newProber(m, nil, func() {})
	g.prober, as.snapshot, p.client = p, g.snapshot, probeclient.New(g.dial, &tls.Config{RootCAs: g.roots})
	p.addresses = addresses.New(addresses.Options{
		Snapshot: g.snapshot, Check: p.client.Check, Changed: func() {}, Now: time.Now, Log: p.log, Registry: prometheus.NewRegistry(),
	})
	var running sync.WaitGroup
	running.Go(func() { _ = g.server.Serve(tls.NewListener(g.listener, secure)) })
	running.Go(func() { _ = p.client.Run(t.Context()) })
	running.Go(func() { _ = p.addresses.Run(t.Context()) })
	running.Go(func() { _ = p.run(t.Context(), func() []core.Region { return g.snapshot().Regions() }) })
	t.Cleanup(func() {
		_ = g.server.Close()
		running.Wait()
	})
	advanceTime(5*time.Second + time.Millisecond)
}

// issue gives the gateway a new certificate that the director trusts.
func (g *distantGateway) issue(host string, lifetime time.Duration) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader)
	if err != nil {
		g.t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{host}, NotAfter: time.Now().Add(lifetime)}
	der, err := x509.CreateCertificate(cryptorand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		g.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		g.t.Fatal(err)
	}
	synctest.Wait() // no handshake reads the pool meanwhile
	g.roots.AddCert(leaf)
	g.certificate.Store(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
}

func (g *distantGateway) snapshot() core.Snapshot {
	endpoints := regionAt(g.t, "eu", "https://192.0.2.1:443").Endpoints
	endpoints[0].Host = gatewayHost
	var reports []core.Report
	for _, agent := range []core.AgentID{"eu/1", "eu/2"} {
		reports = append(reports, core.Report{Heard: time.Now(), Said: time.Now(), Status: &core.Status{Agent: agent, Region: "eu", Endpoints: endpoints}})
	}
	if g.muted.Load() {
		reports[1].Said = time.Time{}
	}
	return core.NewSnapshot(reports)
}

// roundTrip returns the time of one round trip, with TCP's retransmissions from the given timeout on.
func (g *distantGateway) roundTrip(timeout time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	took := g.RTT
	delivered := func() bool { return g.random.Float64() >= g.Loss }
	bothWays := func() bool {
		if !delivered() {
			return false
		}
		return delivered()
	}
	for ; !bothWays(); timeout *= 2 {
		took += timeout
	}
	return took
}

func (g *distantGateway) dial(ctx context.Context, network, address string) (net.Conn, error) {
	g.dials.Add(1)
	if !wakeup.Sleep(ctx, g.roundTrip(time.Second)) {
		return nil, ctx.Err()
	}
	if intercept := g.intercept.Load(); intercept != nil {
		return (*intercept)(ctx, network, address)
	}
	c, err := g.listener.Dial(ctx, &net.TCPAddr{})
	if err != nil {
		return nil, err
	}
	ctx, expire := context.WithCancel(context.WithoutCancel(ctx))
	return &distantConn{Conn: c, gateway: g, expired: ctx.Done(), expire: expire}, nil
}

// distantConn delays the first read after a write by a round trip.
type distantConn struct {
	net.Conn
	gateway *distantGateway
	wrote   bool
	expired <-chan struct{}
	expire  func()
}

func (c *distantConn) Write(b []byte) (int, error) {
	c.wrote = true
	c.gateway.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func (c *distantConn) Read(b []byte) (int, error) {
	if c.wrote {
		select {
		case <-time.After(c.gateway.roundTrip(200*time.Millisecond + c.gateway.RTT)):
		case <-c.expired:
		}
		c.wrote = false
	}
	n, err := c.Conn.Read(b)
	c.gateway.bytes.Add(int64(n))
	return n, err
}

// SetDeadline supports only deadlines in the past.
func (c *distantConn) SetDeadline(t time.Time) error {
	defer c.expire()
	return c.Conn.SetDeadline(t)
}

func (g *distantGateway) confidence() core.Permille {
	return director.Judge(director.Inputs{Snapshot: g.snapshot(), Probes: g.prober.all()}, time.Now())[0].Confidence
}

// within reports whether the region has the given confidence at any evaluation within the limit.
func (g *distantGateway) within(limit time.Duration, want core.Permille) bool {
	for began := time.Now(); time.Since(began) < limit; {
		if advanceTime(controller.JudgeEvery); g.confidence() == want {
			return true
		}
	}
	return false
}

// TestIdleProbesAreCheap counts what a minute of probes and address checks costs, from near and from far.
func TestIdleProbesAreCheap(t *testing.T) {
	for _, rtt := range []time.Duration{time.Millisecond, 70 * time.Millisecond, 220 * time.Millisecond} {
		virtualtime.Test(t, func(t *testing.T) {
			g := &distantGateway{RTT: rtt}
			g.start(t)
			for _, counter := range []*atomic.Int64{&g.dials, &g.fullHandshakes, &g.signed, &g.live, &g.bytes} {
				counter.Store(0)
			}
			if g.within(time.Minute, core.Whole/2) {
				t.Errorf("RTT %v: the region was degraded", rtt)
			}
			for name, c := range map[string]struct{ got, least, most int64 }{
				"connections":     {g.dials.Load(), 29, 31},
				"full handshakes": {g.fullHandshakes.Load(), 1, 2},
				"signed probes":   {g.signed.Load(), 5, 7},
				"other requests":  {g.live.Load(), 85, 120},
				"bytes":           {g.bytes.Load(), 1, 80_000},
			} {
				if c.got < c.least || c.got > c.most {
					t.Errorf("RTT %v: %d %s, want %d to %d", rtt, c.got, name, c.least, c.most)
				}
			}
		})
	}
}

// TestProbesFetchWhatGossipMisses checks that every probe asks for the statuses while one agent's do not arrive.
func TestProbesFetchWhatGossipMisses(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := &distantGateway{}
		g.start(t)
		for _, step := range []struct {
			muted bool
			want  int64
		}{{true, 6}, {false, 0}} {
			g.muted.Store(step.muted)
			g.signed.Store(0)
			if advanceTime(6 * controller.ProbeEvery); g.signed.Load() != step.want {
				t.Errorf("muted %v: %d signed probes, want %d", step.muted, g.signed.Load(), step.want)
			}
		}
	})
}

// TestGatewayWithoutNewConnections covers gateways that still serve their old connections.
func TestGatewayWithoutNewConnections(t *testing.T) {
	pipe := func(closed bool) probeclient.DialFunc {
		return func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			if closed {
				_ = server.Close()
			}
			return client, nil
		}
	}
	for name, dial := range map[string]probeclient.DialFunc{
		"refused":            func(context.Context, string, string) (net.Conn, error) { return nil, memnet.ErrRefused },
		"dropped":            func(ctx context.Context, _, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() },
		"accepted and stuck": pipe(false),
		"accepted and reset": pipe(true),
	} {
		for phase := time.Duration(0); phase < 2*time.Second; phase += controller.ProbeEvery {
			virtualtime.Test(t, func(t *testing.T) {
				g := &distantGateway{RTT: 150 * time.Millisecond}
				g.start(t)
				advanceTime(phase + g.RTT)
				if g.intercept.Store(&dial); !g.within(5*time.Second, 0) {
					t.Errorf("%s at %v: still in service after 5 s", name, phase)
				}
				if g.within(3*time.Second, core.Whole) {
					t.Errorf("%s at %v: back in service during the fault", name, phase)
				}
				if g.intercept.Store(nil); !g.within(2*time.Second, core.Whole) {
					t.Errorf("%s at %v: not back 2 s after the fault", name, phase)
				}
			})
		}
	}
}

func TestCertificateTurnsBad(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := &distantGateway{}
		g.start(t)
		if g.issue("other.test", time.Hour); !g.within(35*time.Second, 0) {
			t.Fatal("a certificate for another name is not found within 35 s")
		}
		const lifetime = 12 * time.Second
		expires := time.Now().Add(lifetime).Truncate(time.Second)
		if g.issue(gatewayHost, lifetime); !g.within(time.Second, core.Whole) {
			t.Fatal("a good certificate is not found within 1 s")
		}
		if g.within(time.Until(expires), 0) || !g.within(5*time.Second, 0) {
			t.Error("the region did not leave within the 5 s after its certificate expired")
		}
	})
}

// TestServersThatDislikeHeldConnections checks that none of them costs a region more than one failed probe.
func TestServersThatDislikeHeldConnections(t *testing.T) {
	for name, c := range map[string]struct {
		curves []tls.CurveID
		act    func(*http.Server)
	}{
		"closes idle connections": {act: func(s *http.Server) { s.SetKeepAlivesEnabled(false); s.SetKeepAlivesEnabled(true) }},
		"has no keep-alive":       {act: func(s *http.Server) { s.SetKeepAlivesEnabled(false) }},
		"is post-quantum only":    {curves: []tls.CurveID{tls.X25519MLKEM768}, act: func(*http.Server) {}},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			g := &distantGateway{Curves: c.curves}
			g.start(t)
			before := g.prober.all()[0].Answered
			for range 10 {
				c.act(g.server)
				advanceTime(controller.ProbeEvery)
			}
			if got := g.prober.all()[0].Answered - before; got != 10 {
				t.Errorf("a server that %s passed %d of 10 probes in a row", name, got)
			}
		})
	}
}

func TestPacketLossLosesNoRegion(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	virtualtime.Test(t, func(t *testing.T) {
		g := &distantGateway{RTT: 100 * time.Millisecond, Loss: 0.1}
		g.start(t)
		if g.within(10*time.Minute, 0) {
			t.Errorf("out of service after %+v", g.prober.all())
		}
	})
}
