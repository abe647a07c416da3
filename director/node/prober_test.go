package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/director/internal/probeclient"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/probetimeout"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// fakeEndpoint is a region's endpoint to probe.
type fakeEndpoint struct {
	*httptest.Server
	asked  atomic.Int64
	region atomic.Pointer[func(question string) []byte] // nil while no agent is behind it
}

// newFakeEndpoint answers probes as an agent or, without one, with status. Other requests fail the test.
func newFakeEndpoint(t *testing.T, status int) *fakeEndpoint {
	t.Helper()
	d := &fakeEndpoint{}
	d.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.asked.Add(1)
		if r.URL.Path == probeclient.LivePath && d.region.Load() != nil {
			return
		}
		if r.Method != http.MethodGet || r.URL.Path != challenge.Path && r.URL.Path != probeclient.LivePath {
			t.Errorf("probe request is %s %s", r.Method, r.URL)
		}
		if region := d.region.Load(); region != nil {
			_, _ = w.Write((*region)(r.FormValue("nonce")))
			return
		}
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
	}))
	d.Start()
	t.Cleanup(d.Close)
	return d
}

// answerAs attaches a region's agent to the endpoint.
func (d *fakeEndpoint) answerAs(t *testing.T, id core.RegionID, roots *fleet.Roots, agent challenge.Speaker) *fakeEndpoint {
	directors := challenge.NewRespondent(id, roots)
	answer := func(question string) []byte {
		b, err := directors.Respond(question, agent, time.Now())
		if err != nil {
			t.Errorf("%s does not answer: %v", id, err)
		}
		return b
	}
	d.region.Store(&answer)
	return d
}

// fakeMember is a fleet identity that does not gossip.
type fakeMember struct {
	id           *fleet.Identity
	heard        atomic.Int64
	regionExpiry time.Time
	silenced     bool
	kept         atomic.Bool
	snapshot     func() core.Snapshot // may be nil
}

func (p *fakeMember) Identity() *fleet.Identity { return p.id }

func (p *fakeMember) Snapshot() core.Snapshot {
	if p.snapshot == nil {
		return core.Snapshot{}
	}
	return p.snapshot()
}

func (p *fakeMember) Roster(core.RosterID) []byte { return nil }

func (p *fakeMember) RegionExpiry(core.RegionID) time.Time { return p.regionExpiry }

func (p *fakeMember) SilencedByExpiry(core.RegionID) bool { return p.silenced }

func (p *fakeMember) KeepRegion(core.RegionID) { p.kept.Store(true) }

func (p *fakeMember) Account(*challenge.Mark) (*wire.State, error) {
	return &wire.State{Certs: [][]byte{p.id.Cert.DER}}, nil
}

func (p *fakeMember) Hear(*fleet.Cert, *wire.State, time.Time) *challenge.Mark {
	p.heard.Add(1)
	return nil
}

// fakeMember issues a new identity.
func (m *members) fakeMember(role fleet.Role, name string) *fakeMember {
	m.t.Helper()
	r := fleet.Request{Role: role, Name: name}
	if role == fleet.RoleRegion {
		r.Grant.Endpoints = regionAt(m.t, "", "http://192.0.2.1:80").Endpoints
	}
	id, err := m.fleet.Issue(r, time.Now())
	if err != nil {
		m.t.Fatal(err)
	}
	return &fakeMember{id: id}
}

// silentEndpoint accepts connections and stays silent. It counts those that are open.
func silentEndpoint(t *testing.T) (endpoint string, open *atomic.Int64) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	open = new(atomic.Int64)
	var all sync.WaitGroup
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			open.Add(1)
			all.Go(func() {
				defer open.Add(-1)
				defer func() { _ = c.Close() }()
				for b := make([]byte, 512); ; { // until the prober disconnects
					if _, err := c.Read(b); err != nil {
						return
					}
				}
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		all.Wait()
	})
	return "http://" + l.Addr().String(), open
}

// refusingEndpoint returns an endpoint that refuses connections. It is on a loopback address
// that nobody else is likely to use.
func refusingEndpoint(t *testing.T) string {
	t.Helper()
	at := netip.AddrFrom4([4]byte{127, byte(1 + rand.IntN(254)), byte(rand.IntN(256)), byte(1 + rand.IntN(254))})
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", netip.AddrPortFrom(at, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return "http://" + l.Addr().String()
}

func regionAt(t *testing.T, id core.RegionID, raw string) core.Region {
	t.Helper()
	u, err := url.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	if err != nil {
		t.Fatal(err)
	}
	return core.Region{ID: id, Endpoints: []core.Endpoint{{
		Scheme: u.Scheme, Host: u.Hostname(), Port: uint16(port), Addrs: []netip.Addr{netip.MustParseAddr(u.Hostname())},
	}}}
}

// probes runs a prober until the test ends.
type probes struct {
	*prober
	as    *fakeMember
	woken atomic.Int64
	stop  context.CancelFunc
	ended chan error
}

func newProber(m *members, dial probeclient.DialFunc, wake func()) (*prober, *fakeMember) {
	as := m.fakeMember(fleet.RoleDirector, "ns1")
	o := Options{Dial: dial, Now: time.Now, Gossip: gossip.Options{Roots: fleet.NewRoots(m.fleet)}}
	return o.prober(as, probeclient.New(dial, nil), addresses.New(addresses.Options{Registry: prometheus.NewRegistry()}), slog.New(slog.DiscardHandler), newMetrics(prometheus.NewRegistry()).probes, wake), as
}

func runProber(m *members, dial probeclient.DialFunc, of func() []core.Region) *probes {
	t := m.t
	t.Helper()
	p := &probes{ended: make(chan error, 1)}
	p.prober, p.as = newProber(m, dial, func() { p.woken.Add(1) })
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-p.ended; err != nil {
			t.Errorf("the prober ended with %v", err)
		}
	})
	go func() { p.ended <- p.run(ctx, of) }()
	t.Cleanup(p.stop)
	return p
}

func (p *probes) of(id core.RegionID) director.Probe {
	for _, x := range p.all() {
		if x.Region == id {
			return x
		}
	}
	return director.Probe{}
}

// TestProber covers signed responses, unsigned ones with fresh and stale statuses, and dead endpoints.
func TestProber(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	roots := fleet.NewRoots(m.fleet)
	well, before, parked := newFakeEndpoint(t, 0).answerAs(t, "well", roots, m.fakeMember(fleet.RoleRegion, "well")), newFakeEndpoint(t, http.StatusNotFound), newFakeEndpoint(t, http.StatusTemporaryRedirect)
	thief := newFakeEndpoint(t, 0).answerAs(t, "robbed", roots, m.fakeMember(fleet.RoleRegion, "thief"))
	dark, open := silentEndpoint(t)
	page := newFakeEndpoint(t, 0) // like a proxy that does not forward the probe path
	forSale := func(string) []byte { return make([]byte, 1<<20) }
	page.region.Store(&forSale)
	speaks, pages := regionAt(t, "before", before.URL), regionAt(t, "page", page.URL)
	speaks.Heard, pages.Heard = time.Now().Add(time.Hour), time.Now().Add(time.Hour)
	set := []core.Region{
		regionAt(t, "well", well.URL), speaks, pages, regionAt(t, "parked", parked.URL), regionAt(t, "robbed", thief.URL),
		regionAt(t, "refuses", refusingEndpoint(t)), regionAt(t, "dark", dark), {ID: "nowhere"},
	}
	p := runProber(m, new(net.Dialer).DialContext, func() []core.Region { return set })
	for _, id := range []core.RegionID{"well", "before", "page"} {
		rhumbtest.Eventually(t, waitLimit, func() bool { return p.of(id).Answered >= 3 }, string(id)+" answers three times")
	}
	for _, id := range []core.RegionID{"parked", "robbed", "refuses", "dark"} {
		rhumbtest.Eventually(t, waitLimit, func() bool { return p.of(id).Failed >= 3 }, string(id)+" fails three times")
	}
	if p.woken.Load() == 0 {
		t.Error("the planner was not woken")
	}
	p.stop()
	if heard, asked := p.as.heard.Load(), well.asked.Load(); heard == 0 || heard > asked {
		t.Errorf("received %d statuses of the %d that one region sent", heard, asked)
	}
	rhumbtest.Eventually(t, waitLimit, func() bool { return open.Load() == 0 }, "no connection to the dark region is left open")
	for _, x := range p.all() {
		if x.Failed > 0 && x.Answered > 0 {
			t.Errorf("%+v: both in a row", x)
		}
		if wantFail := !slices.Contains([]core.RegionID{"well", "before", "page"}, x.Region); wantFail != (x.Failed > 0) {
			t.Errorf("%+v", x)
		}
		if x.Region == "nowhere" {
			t.Error("a region without an endpoint was probed")
		}
	}
}

// TestProberDetectsFailureAndRecovery covers a region's failure and recovery.
func TestProberDetectsFailureAndRecovery(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	d := newFakeEndpoint(t, 0).answerAs(t, "eu", fleet.NewRoots(m.fleet), m.fakeMember(fleet.RoleRegion, "eu"))
	var dark atomic.Bool
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if dark.Load() {
			<-ctx.Done()
			return nil, fmt.Errorf("dial %s: %w", address, ctx.Err())
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	set := []core.Region{regionAt(t, "eu", d.URL)}
	p := runProber(m, dial, func() []core.Region { return set })
	rhumbtest.Eventually(t, waitLimit, func() bool { return p.of("eu").Answered > 0 }, "it answers")
	dark.Store(true)
	rhumbtest.Eventually(t, waitLimit, func() bool { return p.of("eu").Failed >= 2 }, "it fails twice")
	dark.Store(false)
	rhumbtest.Eventually(t, waitLimit, func() bool { return p.of("eu").Answered >= 2 && p.of("eu").Failed == 0 }, "it answers twice again")
}

// TestProberWithoutDNS covers an endpoint name that does not resolve yet.
func TestProberWithoutDNS(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	d := newFakeEndpoint(t, 0).answerAs(t, "eu", fleet.NewRoots(m.fleet), m.fakeMember(fleet.RoleRegion, "eu"))
	eu := regionAt(t, "eu", d.URL)
	eu.Endpoints[0].Host = "eu.region.inference.test"
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasPrefix(address, eu.Endpoints[0].Host) {
			return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Err: "no such host", Name: address}}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	p := runProber(m, dial, func() []core.Region { return []core.Region{eu} })
	rhumbtest.Eventually(t, waitLimit, func() bool { return p.of("eu").Answered > 0 }, "it answers at its address")
}

// TestCanceledProbeIsNotFailure checks that a probe canceled by shutdown is not a failure.
func TestCanceledProbeIsNotFailure(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]error{"stopped": nil, "another part failed": errors.New("another part failed")} {
		t.Run(name, func(t *testing.T) {
			begun := make(chan struct{}, 1)
			dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
				begun <- struct{}{}
				<-ctx.Done()
				return nil, ctx.Err()
			}
			p, _ := newProber(newMembers(t), dial, func() {})
			ctx, cancel := context.WithCancelCause(t.Context())
			eu := regionAt(t, "eu", "http://192.0.2.1:80")
			ended := make(chan struct{})
			go func() {
				p.probe(ctx, &eu)
				close(ended)
			}()
			<-begun
			cancel(cause)
			<-ended
			if got := p.all(); len(got) != 0 {
				t.Errorf("found %+v", got)
			}
		})
	}
}

// TestProbeResultsWakePlanner checks that results that may change health wake the planner.
func TestProbeResultsWakePlanner(t *testing.T) {
	t.Parallel()
	woken := 0
	p, _ := newProber(newMembers(t), nil, func() { woken++ })
	eu := regionAt(t, "eu", "http://192.0.2.1:80")
	for i, step := range []struct {
		reply            controller.Reply
		failed, answered int
		wakes            bool
	}{
		{controller.Silence, 1, 0, false}, {controller.Stranger, 2, 0, true}, {controller.Account, 0, 1, true}, {controller.Silence, 1, 0, false},
	} {
		before := woken
		p.record(&eu, epoch.Add(time.Duration(i)*time.Second), outcome{reply: step.reply}, nil)
		if got := p.all()[0]; got.Failed != step.failed || got.Answered != step.answered {
			t.Errorf("step %d: %+v", i, got)
		}
		if (woken > before) != step.wakes {
			t.Errorf("step %d: woken is %v", i, woken > before)
		}
	}
}

// Virtual time has no scheduling delay, so the adaptive timeout must expire exactly on time.
func TestProbesUseTheAdaptiveTimeout(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := probeclient.New(func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			if !probetimeout.Expired(ctx) {
				t.Errorf("the dial ended with %v", context.Cause(ctx))
			}
			return nil, ctx.Err()
		}, nil)
		began := time.Now()
		result := c.Check(t.Context(), core.Endpoint{}, netip.IPv6Loopback())
		if took := time.Since(began); took != controller.ProbeTimeout || fmt.Sprint(result.Err) != "probe timed out" {
			t.Errorf("got %v after %v", result.Err, took)
		}
	})
}

func TestCrashCountsAsRefusalAlthoughThePortStaysOpen(t *testing.T) {
	var isDown atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if isDown.Load() {
			<-r.Context().Done()
		}
	}))
	defer server.Close()
	ctx, giveUp := context.WithCancelCause(t.Context())
	defer giveUp(nil)
	var p *prober
	p, _ = newProber(newMembers(t), new(net.Dialer).DialContext, func() {
		if isDown.Load() && p.all()[0].Refused {
			giveUp(nil) // the news has come while the probe still waits
		}
	})
	r := regionAt(t, "eu", server.URL)
	r.Heard = time.Now().Add(time.Hour)
	p.probe(ctx, &r)
	isDown.Store(true)
	server.CloseClientConnections()
	p.probe(ctx, &r)
	if got := p.all()[0]; ctx.Err() == nil || got.Failed != 0 {
		t.Fatalf("the planner did not hear of the crash before the probe ended: %+v", got)
	}
	if p.record(&r, time.Now(), outcome{reply: controller.Silence}, context.DeadlineExceeded); !p.all()[0].Refused {
		t.Error("a probe that timed out has cleared the refusal")
	}
	isDown.Store(false)
	if p.probe(t.Context(), &r); p.all()[0].Refused {
		t.Error("the refusal has outlasted a successful probe")
	}
}
