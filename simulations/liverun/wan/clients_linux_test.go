package wan

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// Configuration templates: the shared part, the agent and the director. The pods have far more slots than
// there are clients, so that a status taken during a burst of requests does not make a director shed load.
const (
	memberText = `
log: {level: info}
admin: {listen: "127.0.0.1:8088"}
gossip: {bind: "ADDRESS:7946", key_file: gossip.key, seeds: [SEEDS]}
fleet: {ca_file: fleet.pem, cert_file: NAME.pem, key_file: NAME.key}
`
	agentText = memberText + `
agent:
  name: agent-1
  region: NAME
  location: PLACE
  endpoints: [{url: "http://ADDRESS:8080", addresses: [ADDRESS]}]
  listen: ["ADDRESS:8080"]
  auth: {mode: none}
  models: [{name: llama, slots: 1024}]
  discovery: [{type: static, pods: [{name: pod, http: "ADDRESS:8000", metrics: "ADDRESS:8002"}]}]
`
	directorText = memberText + `
zone: {name: inference.test, serial: 1, ttl: 5s, ns: [{name: ns1, addresses: [ADDRESS]}]}
director:
  dns: {listen: ["ADDRESS:53"], rate: {answers: 0, denials: 0}}
  redirect: {listen: ["ADDRESS:8080"], location: endpoint}
  state_file: ns1.state
`
)

// fleet is a director and several agents with one pod each. Every member runs in the site
// of the same name.
type fleet struct {
	t        *testing.T
	w        *WAN
	bin, dir string
}

// start runs a daemon in a site until the test ends.
func (f fleet) start(site, name string, args ...string) {
	f.t.Helper()
	cmd := f.w.Command(site, f.bin, args...)
	p := &process.Process{Name: name, Bin: cmd.Path, Args: cmd.Args[1:], Env: []string{"RHUMB_HOME=" + f.dir}, Log: filepath.Join(f.dir, name+".log"), Failed: func(s *process.Stray) { f.t.Error(s) }}
	if err := p.Start(); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			f.t.Error(err)
		}
	})
}

// director and region each generate a member's keys and start it.
func (f fleet) director(name string) {
	f.run("keygen", "director", name)
	f.start(name, name, "director", "-c", f.write(name, directorText))
}

func (f fleet) region(name, place, seed string) {
	at := f.at(name).String()
	f.run("keygen", "region", name, "--endpoint", "http://"+at+":8080="+at)
	f.start(name, name+"-pod", "pod", "--model", "llama", "--slots", "1024", "--listen", at+":8000", "--metrics-listen", at+":8002")
	f.start(name, name, "agent", "-c", f.write(name, agentText, "PLACE", place, "SEEDS", fmt.Sprintf("%q", f.at(seed).String()+":7946")))
}

// run runs a rhumb command in the fleet's directory.
func (f fleet) run(args ...string) {
	f.t.Helper()
	if err := process.Run(f.t.Context(), f.dir, f.bin, args...); err != nil {
		f.t.Fatal(err)
	}
}

// write renders a member's configuration.
func (f fleet) write(name, text string, replacements ...string) (file string) {
	f.t.Helper()
	file = filepath.Join(f.dir, name+".yaml")
	text = strings.NewReplacer(append(replacements, "NAME", name, "ADDRESS", f.at(name).String(), "SEEDS", "")...).Replace(text)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return file
}

// at returns a site's first address.
func (f fleet) at(site string) netip.Addr {
	s, err := f.w.Site(site)
	if err != nil {
		f.t.Fatal(err)
	}
	return s.Addr4()
}

// clientGroup models the clients of one network. They send a request every second and repeat
// the DNS lookup every five.
type clientGroup struct {
	w    *WAN
	site string
	at   netip.Addr
	ns   netip.Addr
	also netip.Addr // if valid, also gets a request regardless of DNS

	mu      sync.Mutex
	answers []answer // each change of the DNS answer
}

type answer struct {
	since  time.Time
	region netip.Addr
}

// dial connects from the clients' own address.
func (p *clientGroup) dial(ctx context.Context, network, address string) (c net.Conn, err error) {
	from := net.Addr(&net.TCPAddr{IP: p.at.AsSlice()})
	if network == "udp" {
		from = &net.UDPAddr{IP: p.at.AsSlice()}
	}
	err = p.w.Do(p.site, func() (err error) {
		c, err = (&net.Dialer{LocalAddr: from}).DialContext(ctx, network, address)
		return err
	})
	return c, err
}

// run sends requests until ctx is canceled.
func (p *clientGroup) run(ctx context.Context) {
	way := &http.Transport{DialContext: p.dial}
	defer way.CloseIdleConnections()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for n := 0; ; n++ {
		if n%5 == 0 {
			p.resolve(ctx)
		}
		for _, to := range []netip.Addr{p.last().region, p.also} {
			if to.IsValid() {
				p.send(ctx, way, to)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// resolve queries the director with EDNS Client Subnet. A lost query is repeated later.
func (p *clientGroup) resolve(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	r, err := dnstest.Ask(ctx, dnstest.Query{Server: netip.AddrPortFrom(p.ns, 53), Name: "llama.inference.test", Subnet: core.Unit(p.at), Dial: p.dial})
	if err != nil || len(r.Addrs) == 0 || r.Addrs[0] == p.last().region {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers = append(p.answers, answer{time.Now(), r.Addrs[0]})
}

func (p *clientGroup) last() answer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.answers) == 0 {
		return answer{}
	}
	return p.answers[len(p.answers)-1]
}

// send sends a request and ignores the outcome. It only needs to appear in the agent's
// statistics.
func (p *clientGroup) send(ctx context.Context, way http.RoundTripper, to netip.Addr) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+to.String()+":8080/v2/models/llama/generate",
		strings.NewReader(`{"text_input": "hello", "parameters": {"max_tokens": 1}}`))
	if err != nil {
		return
	}
	if res, err := way.RoundTrip(req); err == nil {
		_, _ = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
	}
}

// newFleet starts four regions on a WAN where some clients are mislocated by the built-in
// database, or have RTTs that distance does not predict.
func newFleet(t *testing.T, bin string) fleet {
	o := DefaultOptions()
	for _, s := range []struct {
		name     string
		lat, lon int32
		networks []netip.Prefix
	}{
		{"ns1", 38, -77, nil},
		{"tokyo", 36, 140, nil},
		{"singapore", 1, 104, nil},
		{"oregon", 46, -120, nil},
		{"virginia", 39, -77, nil},
		{"seattle", 47, -122, prefixes("73.1.1.0/24")},
		{"boston", 42, -71, prefixes("73.1.2.0/24")},
		{"office", 46, -120, prefixes("133.243.7.0/24")},
		{"japan", 36, 140, prefixes("133.243.8.0/24")},
		{"taiwan", 24, 121, prefixes("1.160.0.0/16")},
	} {
		o.Sites = append(o.Sites, Place{Name: s.name, At: &core.Location{Lat: s.lat * 1e6, Lon: s.lon * 1e6}, Networks: s.networks})
	}
	for _, l := range []struct {
		from, to string
		delay    time.Duration // one way
	}{{"office", "oregon", 10 * ms}, {"japan", "tokyo", 5 * ms}, {"taiwan", "tokyo", 28 * ms}, {"taiwan", "singapore", 10 * ms}} {
		o.Links = append(o.Links, Override{From: l.from, To: l.to, Change: link.Change{Delay: &l.delay}})
	}
	f := fleet{t, openWith(t, o), bin, t.TempDir()}
	f.run("keygen", "fleet")
	f.run("keygen", "gossip")
	f.director("ns1")
	f.region("tokyo", "aws/ap-northeast-1", "ns1")
	f.region("singapore", "aws/ap-southeast-1", "ns1")
	f.region("oregon", "aws/us-west-2", "ns1")
	f.region("virginia", "aws/us-east-1", "ns1")
	for client, region := range map[string]string{"133.243.7.0/24": "tokyo", "1.160.0.0/24": "tokyo", "8.8.8.0/24": "virginia", "202.3.224.0/24": "oregon", "8.128.0.0/24": "singapore"} {
		rhumbtest.Eventually(t, time.Minute, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			r, err := dnstest.Ask(ctx, dnstest.Query{
				Server: netip.AddrPortFrom(f.at("ns1"), 53), Name: "llama.inference.test", Subnet: netip.MustParsePrefix(client),
				Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
					return f.w.Dial(ctx, "japan", network, address)
				},
			})
			return err == nil && len(r.Addrs) == 1 && r.Addrs[0] == f.at(region)
		}, client+" is sent to "+region)
	}
	return f
}

// startClients starts the clients of a site's network.
func (f fleet) startClients(site, at string) *clientGroup {
	return &clientGroup{w: f.w, site: site, at: netip.MustParseAddr(at), ns: f.at("ns1")}
}

var geolocation = flag.Bool("geolocation", false, "run TestGeolocation, which needs an idle machine")

// TestGeolocation checks three geolocation corrections. An office in Oregon uses a Japanese
// prefix and sends half its requests to Oregon; within a minute of the tenth, it alone
// must be routed there. Taiwan is nearer to Tokyo on the map but to Singapore by cable;
// exploration traffic must discover this and the rest follow. Of two US networks, only
// the one far from Virginia must move to Oregon.
func TestGeolocation(t *testing.T) {
	if !*geolocation {
		t.Skip("this test measures round trips under load in real time; run make suite NAME=geolocation on an idle machine")
	}
	needsRoot(t)
	f := newFleet(t, rhumbtest.Binary(t))
	office, japan, taiwan := f.startClients("office", "133.243.7.9"), f.startClients("japan", "133.243.8.9"), []*clientGroup(nil)
	seattle, boston := f.startClients("seattle", "73.1.1.9"), f.startClients("boston", "73.1.2.9")
	office.also = f.at("oregon")
	for i := range 256 {
		taiwan = append(taiwan, f.startClients("taiwan", fmt.Sprintf("1.160.%d.9", i)))
	}
	ctx, stop := context.WithCancel(t.Context())
	var living sync.WaitGroup
	defer living.Wait()
	defer stop()
	began := time.Now()
	for _, p := range append([]*clientGroup{office, japan, seattle, boston}, taiwan...) {
		living.Go(func() { p.run(ctx) })
	}
	rhumbtest.Eventually(t, 10*time.Second+time.Minute, func() bool { return office.last().region == f.at("oregon") }, "the office is sent to Oregon")
	t.Logf("the office is sent to Oregon after %v", office.last().since.Sub(began))
	rhumbtest.Eventually(t, 5*time.Minute, func() bool {
		return !slices.ContainsFunc(taiwan, func(p *clientGroup) bool { return p.last().region != f.at("singapore") })
	}, "Taiwan is sent to Singapore")
	rhumbtest.Eventually(t, time.Minute, func() bool { return seattle.last().region == f.at("oregon") }, "Seattle is sent to Oregon")
	stop()
	living.Wait()
	t.Logf("Seattle is sent to Oregon after %v", seattle.last().since.Sub(began))
	if boston.last().region != f.at("virginia") {
		t.Errorf("Boston was answered %v", boston.answers)
	}
	var explorers, others []time.Duration
	for _, p := range taiwan {
		after := p.answers[slices.IndexFunc(p.answers, func(a answer) bool { return a.region == f.at("singapore") })].since.Sub(began)
		if explores, _ := core.Scout(core.Unit(p.at)); explores {
			explorers = append(explorers, after)
		} else {
			others = append(others, after)
		}
	}
	slices.Sort(explorers)
	t.Logf("Taiwan's exploration traffic moved to Singapore after %v, and the rest after %v to %v", explorers, slices.Min(others), slices.Max(others))
	if explorers[2] >= slices.Min(others) {
		t.Error("other networks moved before three had explored")
	}
	if len(japan.answers) != 1 || japan.answers[0].region != f.at("tokyo") {
		t.Errorf("the office's neighbours were answered %v", japan.answers)
	}
}
