package liverun

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/liverun/thirdparty"
)

// fake returns a third-party stack implemented by this test binary: a name server that
// rereads its network-to-region map on each query, and a proxy to a region's first pod.
func fake() *thirdparty.Product {
	server := func(kind, text string) *thirdparty.Server {
		return &thirdparty.Server{
			Name: kind, Files: fstest.MapFS{"file": {Data: []byte(text)}}, Start: thirdparty.Command{os.Args[0], kind, "DIR/file"},
		}
	}
	return &thirdparty.Product{
		Names: server("fake-names", "{{.Listen}}{{range $g := .Groups}}{{range .Nets}}\n{{.}} {{(index $g.Open 0).Gateway.Addr}}{{end}}{{end}}"),
		Proxy: server("fake-proxy", "{{.Listen}}\nhttp://{{index .Pods 0}}"),
	}
}

// fakes holds the fake servers, which run until killed.
var fakes = map[string]func(file string) error{
	"fake-names": func(file string) error {
		return dns.ListenAndServe(lines(file)[0], "udp", dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { _ = w.WriteMsg(answer(lines(file)[1:], q)) }))
	},
	"fake-proxy": func(file string) error {
		text := lines(file)
		pod, err := url.Parse(text[1])
		if err != nil {
			return err
		}
		proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(pod) }, FlushInterval: -1}
		return http.ListenAndServe(text[0], proxy) //nolint:gosec // a test server needs no timeouts
	},
}

func lines(file string) []string {
	text, err := os.ReadFile(file)
	if err != nil {
		panic(err)
	}
	return strings.Split(string(text), "\n")
}

// answer returns the address of the region that the client subnet maps to.
func answer(nets []string, q *dns.Msg) *dns.Msg {
	m := new(dns.Msg).SetReply(q)
	client := q.IsEdns0().Option[0].(*dns.EDNS0_SUBNET).Address
	for _, line := range nets {
		net4, region, _ := strings.Cut(line, " ")
		if at, ok := netip.AddrFromSlice(client.To4()); ok && netip.MustParsePrefix(net4).Contains(at) {
			m.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 1}, A: net.ParseIP(region)}}
		}
	}
	return m
}

// TestRival checks that clients reach pods through third-party servers, and that drains
// take effect.
func TestRival(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	o, d := options(t), parse(t, small)
	o.Rival = fake()
	answered := make(chan struct{})
	var once sync.Once
	record := func(r simulations.Request) {
		if !r.Failed {
			once.Do(func() { close(answered) })
		}
	}
	err := withDeployment(t.Context(), o, d, record, func(ctx context.Context, w *deployment) error {
		loadCtx, enough := context.WithCancel(ctx)
		var clients sync.WaitGroup
		clients.Go(func() { w.crowd.Run(loadCtx, time.Now()) })
		<-answered
		enough()
		clients.Wait()

		stack, near := w.stack.(*thirdPartyStack), w.regions[0]
		if _, slots := stack.capacity(ctx, near); slots != 32 {
			t.Errorf("%v slots, want those of all pods", slots)
		}
		home := stack.groups[slices.IndexFunc(stack.groups, func(g thirdparty.Group) bool { return string(g.Order[0].Name) == near.name })]
		for _, drained := range []bool{false, true, false} {
			if err := stack.drain(ctx, near, drained); err != nil {
				return err
			}
			got, err := stack.resolve(ctx, "ns1", home.Nets[0])
			if err != nil || slices.Contains(got, home.Order[0].Gateway.Addr()) == drained {
				t.Errorf("drained %v: resolved to %v, %v", drained, got, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// TestCheckThirdParty checks that drills unsuitable for third-party servers are rejected up
// front.
func TestCheckThirdParty(t *testing.T) {
	absent := fake()
	absent.Names.Start = thirdparty.Command{"no-such-program"}
	for name, x := range map[string]struct {
		rival       *thirdparty.Product
		drill, want string
	}{
		"well":    {fake(), small, ""},
		"absent":  {absent, small, "no-such-program is not installed"},
		"rollout": {fake(), strings.Replace(small, "do: slow, region: eu-west, pods: 1, by: 2, for: 2s", "do: rollout, region: eu-west, every: 1s", 1), "Rhumb's own"},
		"models":  {fake(), strings.Replace(small, "llama", "gemma", 1), "the same single model"},
		"route":   {fake(), strings.Replace(small, "prefixes: 60", "prefixes: 60, sdk: {by: route}", 1), "sdk.by"},
	} {
		o := Options{Net: "loopback", Rival: x.rival}
		switch err := Check(o, parse(t, x.drill)); {
		case x.want == "" && err != nil:
			t.Errorf("%s: %v", name, err)
		case x.want != "" && (!errors.Is(err, ErrCannot) || !strings.Contains(err.Error(), x.want)):
			t.Errorf("%s: %v, want %q", name, err, x.want)
		}
	}
}
