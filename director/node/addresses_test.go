package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// balancerZone is a [dnsserver.Answerer] that gives every name the same addresses, with a TTL of one second.
type balancerZone struct {
	answer     atomic.Pointer[dnsserver.Answer]
	generation atomic.Uint64
}

func (z *balancerZone) set(addrs ...string) {
	target := dnsserver.Target{Priority: 1}
	for _, a := range addrs {
		target.Addrs = append(target.Addrs, netip.MustParseAddr(a))
	}
	z.answer.Store(&dnsserver.Answer{TTL: time.Second, Targets: []dnsserver.Target{target}})
	z.generation.Add(1)
}

func (z *balancerZone) Generation() uint64 { return z.generation.Load() }

func (*balancerZone) Prefetch([]netip.Addr) {}

func (*balancerZone) ReplyDelay() time.Duration { return 0 }

func (z *balancerZone) Lookup(string, dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	return z.answer.Load(), 0, dnsserver.Found
}

// signedApexQuery asks for the A records of inference.test, with the DNSSEC OK bit.
const signedApexQuery = "\x00\x01\x00\x00\x00\x01\x00\x00\x00\x00\x00\x01" + // header
	"\x09inference\x04test\x00\x00\x01\x00\x01" + // question
	"\x00\x00\x29\x04\xd0\x00\x00\x80\x00\x00\x00" // OPT record

// TestEndpointByName follows a load balancer that has only a name through a real director: its addresses are served
// and signed at the apex, a dead one is withdrawn, and new ones are picked up and saved.
func TestEndpointByName(t *testing.T) {
	t.Parallel()
	const dead = "127.0.0.21"
	var records balancerZone
	records.set(dead, "127.0.0.22")
	var backend atomic.Pointer[string]
	m := newMembers(t)
	o := m.options()
	o.Resolvers, o.StateFile = []string{serveZone(t, "lb.test", &records).String()}, filepath.Join(t.TempDir(), "state")
	o.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if to := backend.Load(); to != nil && !strings.HasPrefix(address, dead) {
			return new(net.Dialer).DialContext(ctx, network, *to)
		}
		return nil, syscall.ECONNREFUSED
	}
	born := time.Now().Add(-24 * time.Hour)
	key, err := dnssec.Generate(o.Zone.Name, dnssec.Algorithms["ed25519"], true, dnssec.Times{Created: born, Publish: born, Activate: born})
	if err != nil {
		t.Fatal(err)
	}
	if o.Zone.Keys, err = dnssec.NewKeys([]*dnssec.Key{key}, time.Hour, false); err != nil {
		t.Fatal(err)
	}
	d := m.director(o)
	eu := m.agentAt("eu-west", dublin, &core.Endpoint{Scheme: "http", Host: "lb.test", Port: 80}, serves("llama", 24, 2))
	backend.Store(new(eu.server.Listener.Addr().String()))

	waitForAnswer := func(want string) {
		t.Helper()
		for _, name := range []string{"inference.test", "llama.inference.test", "eu-west.region.inference.test"} {
			rhumbtest.Eventually(t, waitLimit, func() bool {
				if d.Ready() != nil {
					return false
				}
				reply, err := d.ask(dnstest.Query{Name: name})
				return err == nil && fmt.Sprint(reply.Addrs) == "["+want+"]"
			}, name+" is "+want)
		}
	}
	waitForAnswer("127.0.0.22")
	rhumbtest.Eventually(t, waitLimit, func() bool {
		_, text := get(t, d.adminURL()+"/api/v1/regions")
		return strings.Contains(text, `"down"`) && strings.Contains(text, dead)
	}, "the admin API shows the dead address")

	records.set("127.0.0.23")
	waitForAnswer("127.0.0.23")
	reply, err := dnstest.Exchange(t.Context(), d.Addrs()[0], true, []byte(signedApexQuery))
	if err != nil || binary.BigEndian.Uint16(reply[6:]) != 2 { // ANCOUNT
		t.Errorf("want an address and its signature, got %x, %v", reply, err)
	}
	d.saveState()
	saved, err := statefile.Load(o.StateFile, d.keeper.State().Owner)
	if got := fmt.Sprint(saved.Resolved); err != nil || got != "map[lb.test:[127.0.0.23]]" {
		t.Errorf("saved %s, %v", got, err)
	}
}

// pipeTo returns a connection to a server that responds to one request with an empty response.
func pipeTo(status int) net.Conn {
	client, server := net.Pipe()
	go func() {
		defer func() { _ = server.Close() }()
		_, _ = server.Read(make([]byte, 4096))
		_, _ = fmt.Fprintf(server, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n", status)
	}()
	return client
}

// TestRegionWithoutWorkingAddress checks that a region whose status is fresh is out of service within 3 s of losing
// its last address, unless the director has no route to it.
func TestRegionWithoutWorkingAddress(t *testing.T) {
	for name, c := range map[string]struct {
		dial func(context.Context) (net.Conn, error)
		out  bool
	}{
		"refused":     {func(context.Context) (net.Conn, error) { return nil, syscall.ECONNREFUSED }, true},
		"silent":      {func(ctx context.Context) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }, true},
		"bad gateway": {func(context.Context) (net.Conn, error) { return pipeTo(http.StatusBadGateway), nil }, true},
		"no route":    {func(context.Context) (net.Conn, error) { return nil, syscall.ENETUNREACH }, false},
	} {
		for phase := time.Millisecond; phase < 1500*time.Millisecond; phase += 250 * time.Millisecond {
			virtualtime.Test(t, func(t *testing.T) {
				var broken atomic.Bool
				dial := func(ctx context.Context, _, address string) (net.Conn, error) {
					if broken.Load() && strings.HasPrefix(address, "[") {
						return c.dial(ctx)
					}
					return pipeTo(http.StatusOK), nil
				}
				snapshot := func() core.Snapshot {
					report := func(id core.RegionID, url string) core.Report {
						return core.Report{Heard: time.Now(), Status: &core.Status{Agent: core.AgentID(id), Region: id, Endpoints: regionAt(t, id, url).Endpoints}}
					}
					return core.NewSnapshot([]core.Report{report("eu", "http://[2001:db8::1]:80"), report("us", "http://192.0.2.1:80")})
				}
				p, _ := newProber(newMembers(t), dial, func() {})
				p.addresses = addresses.New(addresses.Options{
					Snapshot: snapshot, Check: p.client.Check, Changed: func() {}, Now: time.Now, Log: p.log, Registry: prometheus.NewRegistry(),
				})
				go func() { _ = p.addresses.Run(t.Context()) }()
				go func() { _ = p.run(t.Context(), func() []core.Region { return snapshot().Regions() }) }()
				advanceTime(3*time.Second + phase)
				broken.Store(true)
				advanceTime(3 * time.Second)
				v := director.Judge(director.Inputs{Snapshot: snapshot(), Probes: p.all()}, time.Now())
				if (v[0].Confidence == 0) != c.out || !c.out && v[0].State != director.Ready || v[1].State != director.Ready {
					t.Errorf("%s at %v: %+v", name, phase, v)
				}
			})
		}
	}
}

// TestUnknownRegionInRules checks that a misspelled region shows in the log, the status and explanations.
func TestUnknownRegionInRules(t *testing.T) {
	t.Parallel()
	tree, err := policy.Build([]policy.Policy{
		{Name: "outer", Kind: policy.Failover, To: []policy.Choice{{Policy: "inner"}, {Region: "us-east"}}},
		{Name: "inner", Kind: policy.Latency, To: []policy.Choice{{Region: "mars"}}},
	}, "outer")
	if err != nil {
		t.Fatal(err)
	}
	r := three(t, director.Host{Label: "llama", Model: "llama"}, director.Host{Label: "eu", Model: "llama", Only: []core.RegionID{"eu-wets"}}, director.Host{Label: "fo", Model: "llama", Policy: tree})
	var log strings.Builder
	n := &Node{
		opts: Options{Now: func() time.Time { return r.now }}, loop: r.planLoop, answerer: r.answers(),
		log: slog.New(slog.NewTextHandler(&log, nil)), addresses: addresses.New(addresses.Options{Registry: prometheus.NewRegistry()}),
	}
	for range 2 {
		n.logZoneWarnings(r.state.Load())
	}
	if text := log.String(); strings.Count(text, "eu-wets") != 1 || strings.Count(text, "mars") != 1 {
		t.Errorf("want each region logged once, got:\n%s", text)
	}
	if got := n.zoneWarnings(); len(got) != 2 || !strings.Contains(got[0], "did you mean eu-west?") {
		t.Errorf("warnings %q", got)
	}
	for host, want := range map[string]string{"eu": "eu-wets", "fo": "mars", "llama": ""} {
		result, err := n.adminExplain(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/?client=81.2.69.1&host="+host, nil))
		e, _ := result.(adminapi.Explanation)
		got := strings.Join(e.Warnings, "\n")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("explaining %s warns %q, want %q", host, got, want)
		}
	}
	r.region("mars", tokyo, serves("llama", 8, 0)).region("eu-wets", dublin, serves("llama", 8, 0)).after(time.Second)
	if got := n.zoneWarnings(); len(got) != 0 {
		t.Errorf("after the regions reported: %q", got)
	}
}
