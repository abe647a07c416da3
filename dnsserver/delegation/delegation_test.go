package delegation

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
)

const zone = "inference.example.com."

// everywhere is an Answerer with two regions.
type everywhere struct{}

func (everywhere) Generation() uint64 { return 1 }

func (everywhere) Prefetch([]netip.Addr) {}

func (everywhere) ReplyDelay() time.Duration { return 0 }

func (everywhere) Lookup(name string, _ dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	if name != "eu.region."+zone && name != zone {
		return nil, 0, dnsserver.NotFound
	}
	return &dnsserver.Answer{TTL: 20 * time.Second, Targets: []dnsserver.Target{{Addrs: []netip.Addr{netip.MustParseAddr("203.0.113.1")}}}}, 0, dnsserver.Found
}

// nowhere is an Answerer that has heard of no region.
type nowhere struct{ everywhere }

func (nowhere) Lookup(string, dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	return nil, 0, dnsserver.Unsure
}

// rig is a test network that maps every address to a local port.
type rig struct {
	*testing.T
	at      map[string]string // network and address to local address
	records []string          // of the parent and the resolver, in zone-file form
	options Options
	key     *dnssec.Key
}

// newRig returns a signed, correctly delegated zone with two directors.
func newRig(t *testing.T) *rig {
	t.Helper()
	now := time.Now()
	key, err := dnssec.Generate(zone, dns.ED25519, true, dnssec.Times{Created: now, Publish: now, Activate: now})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{T: t, at: map[string]string{}, key: key, records: []string{
		"example.com. NS ns.example.com.", "ns.example.com. A 192.0.2.53",
		zone + " NS ns1." + zone, zone + " NS ns2." + zone, "ns1." + zone + " A 192.0.2.1", "ns2." + zone + " A 192.0.2.2", key.DS().String(),
	}}
	r.options = Options{Zone: "inference.example.com", Resolver: netip.MustParseAddrPort("192.0.2.99:53"), Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if r.at[network+address] == "" {
			return nil, errors.New("connection refused")
		}
		return new(net.Dialer).DialContext(ctx, network, r.at[network+address])
	}}
	r.director("192.0.2.1", nil)
	r.director("192.0.2.2", nil)
	return r
}

// director serves the zone at an address.
func (r *rig) director(addr string, change func(o *dnsserver.Options)) {
	r.Helper()
	keys, err := dnssec.NewKeys([]*dnssec.Key{r.key}, time.Hour, false)
	if err != nil {
		r.Fatal(err)
	}
	o := dnsserver.DefaultOptions()
	o.Zone.Name, o.Zone.Serial, o.Zone.Keys, o.Answerer, o.Listen = zone, 7, keys, everywhere{}, []string{"127.0.0.1:0"}
	o.Zone.NS = []dnsserver.NameServer{{Name: "ns1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}, {Name: "ns2", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}}
	if change != nil {
		change(&o)
	}
	s, err := dnsserver.New(o)
	if err != nil {
		r.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	if err := s.Bind(ctx); err != nil {
		cancel()
		r.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	r.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			r.Error(err)
		}
	})
	r.at["udp"+addr+":53"], r.at["tcp"+addr+":53"] = s.Addrs()[0].String(), s.Addrs()[0].String()
}

// serveParent serves the rig's records, returning those at or below the zone as a referral.
func (r *rig) serveParent(address string) {
	r.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		r.Fatal(err)
	}
	r.at["udp"+address] = conn.LocalAddr().String()
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		var m dns.Msg
		m.SetReply(q)
		if strings.HasPrefix(q.Question[0].Name, "broken.") {
			m.Rcode = dns.RcodeServerFailure
		}
		for _, text := range r.records {
			rr, err := dns.NewRR(text)
			if err != nil {
				r.Error(err)
				continue
			}
			header, asked := rr.Header(), q.Question[0]
			switch {
			case header.Name == asked.Name && header.Rrtype == asked.Qtype && (asked.Name != zone || asked.Qtype != dns.TypeNS):
				m.Answer = append(m.Answer, rr)
			case header.Name == zone && header.Rrtype == dns.TypeNS && asked.Name == zone && asked.Qtype != dns.TypeDS:
				m.Ns = append(m.Ns, rr)
			case dns.IsSubDomain(zone, header.Name) && header.Name != zone && asked.Name == zone:
				m.Extra = append(m.Extra, rr)
			}
		}
		_ = w.WriteMsg(&m)
	})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.ActivateAndServe() // until the socket is closed
	}()
	r.Cleanup(func() {
		_ = conn.Close()
		<-done
	})
}

// check returns the report with a line for each finding.
func (r *rig) check() string {
	r.Helper()
	for _, address := range []string{"192.0.2.53:53", "192.0.2.99:53"} {
		r.serveParent(address)
	}
	report, err := Check(r.Context(), r.options)
	if err != nil {
		r.Fatal(err)
	}
	return report.String()
}

// TestValidDelegation checks that a correct delegation has no warnings or errors.
func TestValidDelegation(t *testing.T) {
	r := newRig(t)
	got := r.check()
	if strings.Contains(got, "warning") || strings.Contains(got, "error") || strings.Count(got, "ok ") != 4 {
		t.Error(got)
	}
}

// TestMistakes checks that each misconfiguration is reported with its remedy.
func TestMistakes(t *testing.T) {
	drop := func(part string) func(r *rig) {
		return func(r *rig) {
			var kept []string
			for _, text := range r.records {
				if !strings.Contains(text, part) {
					kept = append(kept, text)
				}
			}
			r.records = kept
		}
	}
	for _, test := range []struct {
		name string
		make func(r *rig)
		want []string
	}{
		{"no delegation", func(r *rig) {
			r.records = r.records[:2]
			r.options.Servers = []Server{{"ns1." + zone, []netip.Addr{netip.MustParseAddr("192.0.2.1")}}, {"ns2." + zone, []netip.Addr{netip.MustParseAddr("192.0.2.2")}}}
		}, []string{"error    inference.example.com is not delegated by ns.example.com", "→ add at the parent", "inference.example.com. 3600 IN NS ns1.inference.example.com.", "ns2.inference.example.com. 3600 IN A 192.0.2.2"}},
		{"a name server is missing", drop("NS ns2."), []string{"error    the delegation lacks records at ns.example.com", "inference.example.com. 3600 IN NS ns2."}},
		{"glue is missing", drop("ns2." + zone + " A"), []string{"error    the delegation lacks records", "ns2.inference.example.com. 3600 IN A 192.0.2.2"}},
		{"glue is stale", func(r *rig) { r.records = append(r.records, "ns1."+zone+" A 192.0.2.77") }, []string{
			"error    ns1.inference.example.com (192.0.2.77) does not answer", "remove at the parent", "ns1.inference.example.com. 3600 IN A 192.0.2.77"}},
		{"a plain record", func(r *rig) {
			r.records = append(r.records[:2], zone+" A 192.0.2.80")
			r.options.Servers = []Server{{"ns1." + zone, []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}
		}, []string{"error    the parent's server ns.example.com has address or CNAME records", "inference.example.com. 3600 IN A 192.0.2.80"}},
		{"no DS", drop("\tDS\t"), []string{"warning  the zone is signed, but the parent has no DS record", "add at the parent, one hour after", "inference.example.com. 3600 IN DS "}},
		{"DS of another key", func(r *rig) {
			drop("\tDS\t")(r)
			r.records = append(r.records, zone+" DS 4711 13 2 "+strings.Repeat("AB", 32))
		}, []string{"error    no DS record at the parent matches a key that signs", "add at the parent immediately", "remove at the parent", "DS 4711 13 2 ABAB"}},
		{"DS, and not signed", func(r *rig) {
			for _, addr := range []string{"192.0.2.1", "192.0.2.2"} {
				r.director(addr, func(o *dnsserver.Options) { o.Zone.Keys = nil })
			}
		}, []string{"error    the parent has DS records, but the zone is not signed", "remove at the parent immediately"}},
		{"a lame server", func(r *rig) { r.director("192.0.2.2", func(o *dnsserver.Options) { o.Zone.Name = "example.org" }) }, []string{
			"error    ns2.inference.example.com (192.0.2.2) is lame: it answers REFUSED", "set its zone.name to inference.example.com"}},
		{"no region", func(r *rig) { r.director("192.0.2.2", func(o *dnsserver.Options) { o.Answerer = nowhere{} }) }, []string{
			"error    ns2.inference.example.com (192.0.2.2) gives no address for inference.example.com: SERVFAIL", "start a region"}},
		{"no TCP", func(r *rig) { delete(r.at, "tcp192.0.2.1:53") }, []string{"error    ns1.inference.example.com (192.0.2.1) does not answer over TCP", "open TCP port 53"}},
		{"no server", func(r *rig) { delete(r.at, "tcp192.0.2.1:53"); delete(r.at, "udp192.0.2.1:53") }, []string{"error    ns1.inference.example.com (192.0.2.1) does not answer: connection refused"}},
		{"another serial", func(r *rig) { r.director("192.0.2.2", func(o *dnsserver.Options) { o.Zone.Serial = 6 }) }, []string{
			"error    ns2.inference.example.com (192.0.2.2) has serial 6 but ns1.inference.example.com (192.0.2.1) has 7"}},
		{"other keys", func(r *rig) { r.director("192.0.2.2", func(o *dnsserver.Options) { o.Zone.Keys = nil }) }, []string{"copy the same files into zone.dnssec.key_dir on all directors"}},
		{"a clock", func(r *rig) {
			r.director("192.0.2.2", func(o *dnsserver.Options) { o.Now = func() time.Time { return time.Now().Add(20 * time.Minute) } })
		}, []string{"error    the clock of ns2.inference.example.com (192.0.2.2) differs from this machine's by ", "run NTP"}},
		{"one parent server has no address", func(r *rig) { r.records = append(r.records, "example.com. NS gone.example.com.") }, []string{
			"warning  the parent's server gone.example.com does not answer: host name has no address", "ok       inference.example.com is delegated to ns1.inference.example.com, ns2.inference.example.com by ns.example.com"}},
		{"one parent server's lookup fails", func(r *rig) { r.records = append(r.records, "example.com. NS broken.example.com.") }, []string{
			"warning  the parent's server broken.example.com does not answer: resolver 192.0.2.99:53 returned SERVFAIL", "ok       inference.example.com is delegated"}},
		{"no parent server has an address", drop("ns.example.com. A"), []string{"error    cannot check the delegation: none of the parent's name servers answers", "--parent"}},
		{"no parent", func(r *rig) { r.records = nil }, []string{"error    the parent's name servers were not found", "--parent"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			test.make(r)
			got := r.check()
			for _, want := range test.want {
				if !strings.Contains(got, want) {
					t.Errorf("lacks %q:\n%s", want, got)
				}
			}
		})
	}
}

// TestAllServersDown checks that an outage of all directors does not produce advice to remove the
// delegation.
func TestAllServersDown(t *testing.T) {
	r := newRig(t)
	clear(r.at)
	if got := r.check(); !strings.Contains(got, "cannot be checked") || strings.Contains(got, "remove at the parent") {
		t.Error(got)
	}
}

// TestCertificates checks the findings for a certificate's names and expiry.
func TestCertificates(t *testing.T) {
	r := newRig(t)
	all := []string{"inference.example.com", "*.inference.example.com", "*.region.inference.example.com", "*.route.inference.example.com"}
	own := []string{"inference.example.com", "eu.region.inference.example.com", "eu.route.inference.example.com"}
	r.options.Regions = []Region{{"eu", []string{"https://eu.example.net:8443", "http://eu.example.net"}}, {"us", []string{"https://us.example.net"}}}
	for _, test := range []struct {
		names []string
		life  time.Duration
		want  []string
	}{
		{all, 90 * 24 * time.Hour, []string{"warning  the certificate of region eu (203.0.113.1:8443) is not trusted by this machine", "warning  the certificate of region us (us.region.inference.example.com.) could not be checked"}},
		{all, 24 * time.Hour, []string{"warning  the certificate of region eu (203.0.113.1:8443) expires on"}},
		{all, -time.Hour, []string{"error    the certificate of region eu (203.0.113.1:8443) expired on"}},
		{all[:2], 24 * time.Hour, []string{"error    the certificate of region eu (203.0.113.1:8443) does not cover eu.region.inference.example.com, eu.route.inference.example.com"}},
		{append(own, all[1]), 90 * 24 * time.Hour, nil}, // as from an ACME authority
		{own, 90 * 24 * time.Hour, []string{"warning  the certificate of region eu (203.0.113.1:8443) does not cover *.inference.example.com"}},
	} {
		served := certificate(t, test.names, test.life)
		r.options.Roots = x509.NewCertPool()
		if test.want == nil { // a certificate of a private CA that the operator has
			leaf, _ := x509.ParseCertificate(served.Certificate[0])
			r.options.Roots.AddCert(leaf)
		}
		listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{served}})
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				_ = conn.(*tls.Conn).HandshakeContext(t.Context())
				_ = conn.Close()
			}
		}()
		r.at["tcp203.0.113.1:8443"] = listener.Addr().String()
		got := r.check()
		for _, want := range test.want {
			if !strings.Contains(got, want) {
				t.Errorf("lacks %q:\n%s", want, got)
			}
		}
		if test.want == nil && strings.Contains(got, "not trusted") {
			t.Errorf("the private CA is not trusted:\n%s", got)
		}
		if lacks := "does not cover"; strings.Count(got, lacks) != strings.Count(strings.Join(test.want, "\n"), lacks) {
			t.Errorf("wrong findings on the names %q:\n%s", test.names, got)
		}
		_ = listener.Close()
		<-done
	}
}

func certificate(t *testing.T, names []string, life time.Duration) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	x := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: names, NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(life)}
	der, err := x509.CreateCertificate(rand.Reader, x, x, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// TestAMovedDirector follows ns2 from 192.0.2.2, which is dead, to 192.0.2.9. ns1 still has the old zone.
func TestAMovedDirector(t *testing.T) {
	const glue = "\n           ns2." + zone + " 3600 IN A "
	for name, c := range map[string]struct {
		hasRestarted, isAtParent bool
		want                     []string
	}{
		"only the parent knows":   {false, true, []string{"if it has moved, join it again"}},
		"only the director knows": {true, false, []string{"add at the parent" + glue + "192.0.2.9", "remove at the parent" + glue + "192.0.2.2"}},
		"both know":               {true, true, []string{"is delegated to ns1"}},
	} {
		r := newRig(t)
		delete(r.at, "udp192.0.2.2:53")
		delete(r.at, "tcp192.0.2.2:53")
		if c.hasRestarted {
			moved := func(o *dnsserver.Options) {
				o.Zone.Serial++
				o.Zone.NS[1].Addrs = []netip.Addr{netip.MustParseAddr("192.0.2.9")}
			}
			r.director("192.0.2.9", moved)
			if !c.isAtParent {
				r.director("192.0.2.1", moved) // it has followed
			}
		}
		if c.isAtParent {
			r.records[5] = "ns2." + zone + " A 192.0.2.9"
		}
		got := r.check()
		if strings.Contains(got, "add at the parent"+glue+"192.0.2.2") || strings.Contains(got, "remove at the parent"+glue+"192.0.2.9") {
			t.Errorf("%s: the dead address is advised:\n%s", name, got)
		}
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: want %q in\n%s", name, want, got)
			}
		}
	}
}
