package loadgen

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const small = `
for: 2s
warm: 1s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1}
    - {name: us-east, at: aws/us-east-1}
clients: {places: [{at: GB}, {at: us-east}], prefixes: 40, resolvers: [{kind: public-ecs, share: 100%%}], sdk: {%s}}
load: [{rate: 30}]
want: [{errors: 0}]
`

// world returns a load generator whose clients are routed to one test handler.
func world(t *testing.T, sdk string, gateway http.HandlerFunc) (*Generator, *[]simulations.Request) {
	t.Helper()
	d, err := simulations.Parse("small.yaml", []byte(fmt.Sprintf(small, sdk)))
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(gateway)
	t.Cleanup(srv.Close)
	at := netip.MustParseAddrPort(srv.Listener.Addr().String())
	var mu sync.Mutex
	var seen []simulations.Request
	unreachable := netip.MustParseAddrPort("127.0.0.2:1")
	c, err := New(Options{
		Drill: d, Zone: "inference.test", Regions: []Region{{at}, {unreachable}}, Directors: []Director{{unreachable, unreachable}, {unreachable, unreachable}},
		Dial: func(ctx context.Context, _, network, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		},
		Record: func(r simulations.Request) {
			mu.Lock()
			defer mu.Unlock()
			seen = append(seen, r)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range c.clients { // skip the lookup
		p.resolver.store("llama.inference.test", p.prefix, dnstest.Reply{Addrs: []netip.Addr{at.Addr()}, TTL: time.Minute})
	}
	return c, &seen
}

// runNow backdates the start of the drill, so that all requests are due at once.
func runNow(t *testing.T, c *Generator) { c.Run(t.Context(), time.Now().Add(-c.opts.Drill.For)) }

// TestResponseOutcomes checks how complete, truncated and error responses are recorded.
func TestResponseOutcomes(t *testing.T) {
	event := func(w http.ResponseWriter, text string) {
		_, _ = fmt.Fprintf(w, "data: %s\n\n", text)
		w.(http.Flusher).Flush()
	}
	for name, test := range map[string]struct {
		gateway     http.HandlerFunc
		failed, cut bool
	}{
		"whole": {func(w http.ResponseWriter, _ *http.Request) { event(w, `{"text_output":"a"}`) }, false, false},
		"error event": {func(w http.ResponseWriter, _ *http.Request) {
			event(w, `{"text_output":"a"}`)
			event(w, `{"error":"the stream was cut","code":"stream_interrupted"}`)
		}, true, true},
		"broken": {func(w http.ResponseWriter, _ *http.Request) {
			event(w, `{"text_output":"a"}`)
			panic(http.ErrAbortHandler)
		}, true, true},
		"refused": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, seen := world(t, "retries: 0", test.gateway)
			runNow(t, c)
			if len(*seen) < 20 {
				t.Errorf("%d requests, want about 60", len(*seen))
			}
			for _, r := range *seen {
				if r.Failed != test.failed || r.Cut != test.cut || !test.failed && (r.First <= 0 || r.Region != 0 || r.Sent != 1) {
					t.Fatalf("%+v", r)
				}
			}
		})
	}
}

// TestRetries checks that a retry hides a single error.
func TestRetries(t *testing.T) {
	var mu sync.Mutex
	attempts := map[string]int{}
	c, seen := world(t, "retries: 1, backoff: 10ms", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		clientAddr := r.Header.Get("X-Forwarded-For")
		if attempts[clientAddr]++; attempts[clientAddr] == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("data: {}\n\n"))
	})
	runNow(t, c)
	for _, r := range *seen {
		if r.Failed {
			t.Errorf("%+v", r)
		}
	}
	for clientAddr := range attempts {
		if !netip.MustParsePrefix("16.0.0.0/6").Contains(netip.MustParseAddr(clientAddr)) {
			t.Errorf("unexpected client address %s", clientAddr)
		}
	}
}

// TestScopes checks that answers are cached by ECS scope and within the resolver's TTL limits.
func TestScopes(t *testing.T) {
	c, _ := world(t, "", nil)
	at := netip.MustParseAddr("192.0.2.1")
	spec := simulations.Resolver{ECS: true, Cap: time.Second}
	r := newResolver(c, &spec, c.clients[0].place, netip.Prefix{})
	subnet := netip.MustParsePrefix("16.0.1.0/24")
	r.store("x", subnet, dnstest.Reply{Addrs: []netip.Addr{at}, TTL: time.Minute, HasSubnet: true, Scope: scopeBits})
	for client, want := range map[string]bool{"16.0.1.0/24": true, "16.0.15.0/24": true, "16.0.16.0/24": false} {
		e := r.find("x", netip.MustParsePrefix(client))
		if (e != nil) != want || e != nil && e.ends.Sub(e.got) != spec.Cap {
			t.Errorf("%s: %+v, want it %v", client, e, want)
		}
	}
}

// TestOverrides checks that geo entries cover every client, in blocks for countries.
func TestOverrides(t *testing.T) {
	c, _ := world(t, "", nil)
	for _, p := range c.clients {
		n := 0
		for _, o := range c.Overrides() {
			if o.CIDR.Overlaps(p.prefix) {
				n++
				if (o.Country == p.place.name) == (o.Location != core.Location{}) {
					t.Errorf("%s is at %s, and has %+v", p.prefix, p.place.name, o)
				}
			}
		}
		if n != 1 {
			t.Errorf("%s has %d overrides", p.prefix, n)
		}
	}
}
