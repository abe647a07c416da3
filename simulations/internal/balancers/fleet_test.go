package balancers

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

const (
	gatewayPort = 8080
	dnsPort     = 5300
	// euURL is the endpoint of eu-west, which lists no addresses.
	euURL = "http://balancer.test:8080"
)

var (
	directorAddr = netip.MustParseAddr("127.77.0.1")
	resolverAddr = netip.MustParseAddr("127.77.0.53")
	usAddr       = netip.MustParseAddr("127.77.1.1")
	euAddr       = netip.MustParseAddr("127.77.2.1")
	// balancers forward to euAddr. The name has the first two at the start.
	balancers = []netip.Addr{
		netip.MustParseAddr("127.77.2.21"), netip.MustParseAddr("127.77.2.22"), netip.MustParseAddr("127.77.2.23"), netip.MustParseAddr("127.77.2.24"),
	}
	london = netip.MustParsePrefix("81.2.69.0/24")
)

var balanceAt = flag.String("balance", "", "run as a load balancer on this IP `address`")

func TestMain(m *testing.M) {
	if flag.Parse(); *balanceAt != "" {
		fmt.Fprintln(os.Stderr, balance(context.Background(), *balanceAt))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// balance forwards TCP connections to the gateway of eu-west until the process is killed.
func balance(ctx context.Context, addr string) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprintf("%s:%d", addr, gatewayPort))
	if err != nil {
		return err
	}
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	for {
		front, err := l.Accept()
		if err != nil {
			return err
		}
		back, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(euAddr, gatewayPort).String())
		if err != nil {
			_ = front.Close()
			continue
		}
		go pipe(front, back)
		go pipe(back, front)
	}
}

// The arguments are the member's name and address, then those of its role.
const (
	memberConfig = `
admin: {listen: "%[2]s:8088"}
fleet: {ca_file: fleet.pem, cert_file: %[1]s.pem, key_file: %[1]s.key}
`
	directorConfig = memberConfig + `
gossip: {bind: "%[2]s:7946", key_file: gossip.key}
zone: {name: inference.test, serial: 1, ttl: %[3]s, ns: [{name: ns1, addresses: [%[2]s]}]}
director:
  dns: {listen: ["%[2]s:5300"]}
  resolvers: ["%[4]s:5300"]
`
	agentConfig = memberConfig + `
gossip: {bind: "%[2]s:7946", key_file: gossip.key, seeds: ["%[5]s:7946"]}
agent:
  name: a
  region: %[1]s
  location: %[3]s
  endpoints: [{url: "%[4]s"}]
  listen: ["%[2]s:8080"]
  models: [{name: llama, slots: 256}] # far above the load, so nothing spills over
  discovery: [{type: static, pods: [{name: p, http: "%[2]s:8000"}]}]
`
)

// fleet is a director and two regions, of which eu-west is behind load balancers.
type fleet struct {
	cluster   *cluster.Cluster
	balancers map[netip.Addr]*process.Process
	records   atomic.Pointer[[]netip.Addr] // of the load balancers' name
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startFleet(t *testing.T) *fleet {
	t.Helper()
	dir := t.TempDir()
	f := &fleet{cluster: cluster.New(*rhumb, dir), balancers: map[netip.Addr]*process.Process{}}
	f.records.Store(new(balancers[:2]))
	f.serveName(t)
	us := netip.AddrPortFrom(usAddr, gatewayPort)
	must(t, f.cluster.GenerateKeys(t.Context(), []string{"ns1"}, map[string]netip.AddrPort{"us-east": us}))
	must(t, process.Run(t.Context(), dir, *rhumb, "keygen", "region", "eu-west", "--endpoint", euURL))

	var all []*process.Process
	add := func(role, name, config string, addr netip.Addr, more ...any) {
		must(t, os.WriteFile(f.cluster.Path(name+".yaml"), fmt.Appendf(nil, config, append([]any{name, addr}, more...)...), 0o600))
		all = append(all, f.cluster.Daemon(role, name))
	}
	add("director", "ns1", directorConfig, directorAddr, ttl, resolverAddr)
	add("agent", "us-east", agentConfig, usAddr, "aws/us-east-1", "http://"+us.String(), directorAddr)
	add("agent", "eu-west", agentConfig, euAddr, "aws/eu-west-1", euURL, directorAddr)
	for _, a := range []netip.Addr{usAddr, euAddr} {
		all = append(all, f.cluster.Process("pod-"+a.String(), *rhumb, "pod", "--listen", a.String()+":8000", "--metrics-listen=", "--slots=256"))
	}
	self, err := os.Executable()
	must(t, err)
	for _, a := range balancers {
		f.balancers[a] = f.cluster.Process("balancer-"+a.String(), self, "-balance", a.String())
		all = append(all, f.balancers[a])
	}
	t.Cleanup(func() {
		cluster.KillAll(all)
		if t.Failed() {
			text, _ := os.ReadFile(f.cluster.Path("ns1.log"))
			t.Logf("the director's log:\n%s", text)
		}
	})
	must(t, cluster.StartAll(all))
	return f
}

// serveName runs the name server that the director asks for the load balancers' addresses.
func (f *fleet) serveName(t *testing.T) {
	t.Helper()
	conn, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", netip.AddrPortFrom(resolverAddr, dnsPort).String())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	answer := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply, q := new(dns.Msg).SetReply(query), query.Question[0]
		reply.RecursionAvailable = true
		if q.Qtype == dns.TypeA {
			for _, a := range *f.records.Load() {
				reply.Answer = append(reply.Answer, &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass, Ttl: uint32(ttl / time.Second)}, A: a.AsSlice()})
			}
		}
		_ = w.WriteMsg(reply)
	})
	go func() { _ = dns.ActivateAndServe(nil, conn, answer) }()
}

// lookUp returns the director's sorted answer for a client in London, and its TTL.
func lookUp(ctx context.Context) ([]netip.Addr, time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	reply, _ := dnstest.Ask(ctx, dnstest.Query{Server: netip.AddrPortFrom(directorAddr, dnsPort), Name: "inference.test", Subnet: london})
	slices.SortFunc(reply.Addrs, netip.Addr.Compare)
	return reply.Addrs, reply.TTL
}
