package dnsserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"text/template"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
)

// validator describes how to run a third-party validating resolver against the test root zone.
type validator struct {
	program, debian string
	args            []string // DIR is replaced by the configuration directory
	files           map[string]string
}

// hints is the root hints file.
const hints = ". 3600 NS ns.root.\nns.root. 3600 A {{.Root}}\n"

const unboundText = `server:
  directory: ""
  chroot: ""
  username: ""
  pidfile: ""
  use-syslog: no
  do-daemonize: no
  num-threads: 1
  interface: 127.0.0.1@{{.Port}}
  do-ip6: no
  do-not-query-localhost: no
  local-zone: "test." nodefault
  aggressive-nsec: yes
  log-servfail: yes
  val-log-level: 2
  root-hints: "{{.Dir}}/hints"
  trust-anchor: "{{.Anchor}}"
`

var (
	// unbound uses aggressive NSEC caching (RFC 8198), and unboundByClient caches by client subnet.
	// Unbound cannot do both for one zone.
	unbound         = validator{"unbound", "unbound", []string{"-d", "-p", "-c", "DIR/conf"}, map[string]string{"hints": hints, "conf": unboundText + "remote-control:\n  control-enable: no\n"}}
	unboundByClient = validator{"unbound", "unbound", []string{"-d", "-p", "-c", "DIR/conf"}, map[string]string{"hints": hints, "conf": unboundText + `  module-config: "subnetcache validator iterator"
  client-subnet-zone: "example.test"
  client-subnet-always-forward: yes
remote-control:
  control-enable: no
`}}
	named = validator{"named", "bind9", []string{"-g", "-c", "DIR/conf"}, map[string]string{"hints": hints, "conf": `options {
  directory "{{.Dir}}"; pid-file none; session-keyfile none; lock-file none;
  listen-on port {{.Port}} { 127.0.0.1; }; listen-on-v6 { none; };
  dnssec-validation yes; empty-zones-enable no;
};
controls { };
trust-anchors { . static-ds {{.Digest}}; };
zone "." { type hint; file "hints"; };
`}}
	recursor = validator{"pdns_recursor", "pdns-recursor", []string{"--config-dir=DIR"}, map[string]string{"hints": hints, "recursor.conf": `local-address=127.0.0.1
local-port={{.Port}}
socket-dir={{.Dir}}
daemon=no
disable-syslog=yes
write-pid=no
threads=1
dnssec=validate
dont-query=
security-poll-suffix=
hint-file={{.Dir}}/hints
lua-config-file={{.Dir}}/trust.lua
`, "trust.lua": "clearTA()\naddTA('.', '{{.Digest}}')\n"}}
)

// taken counts the addresses and ports allocated by this process.
var taken atomic.Uint32

func uniqueID() uint32 { return uint32(os.Getpid())<<5 + taken.Add(1) }

// ownAddr returns a unique loopback address, because a delegation cannot specify a port.
func ownAddr() netip.Addr {
	n := uniqueID()
	return netip.AddrFrom4([4]byte{127, 64 | byte(n>>16)&63, byte(n >> 8), byte(n)})
}

// ownPort returns a port below the ephemeral range, so the kernel cannot assign it before the
// resolver starts.
func ownPort() uint16 { return uint16(5000 + uniqueID()%10000) }

// directorAddrs returns addresses for two directors. It skips the test if port 53 cannot be bound.
func directorAddrs(t *testing.T) []netip.Addr {
	t.Helper()
	// The probe has an address of its own. A resolver that another test is starting may hold a copy of the socket for a moment.
	probe, err := net.ListenPacket("udp", netip.AddrPortFrom(ownAddr(), 53).String())
	if err != nil {
		t.Skipf("cannot bind port 53: %v", err)
	}
	_ = probe.Close()
	return []netip.Addr{ownAddr(), ownAddr()}
}

// startDirectors starts a name server for the signed test zone at each address, with now as its clock.
func startDirectors(t *testing.T, at []netip.Addr, keys *dnssec.Keys, answers Answerer, now func() time.Time) (all []*Server) {
	t.Helper()
	for _, addr := range at {
		s, _ := serve(t, func(o *Options) {
			o.Zone.Keys, o.Answerer, o.Listen = keys, answers, []string{addr.String() + ":53"}
			o.Now = now
			o.Zone.NS = []NameServer{{Name: "ns1", Addrs: at[:1]}, {Name: "ns2", Addrs: at[1:]}}
		})
		all = append(all, s)
	}
	return all
}

// serve answers for the root until the test ends.
func (p *parentZone) serve(t *testing.T) {
	t.Helper()
	now := time.Now()
	var err error
	if p.keys, err = dnssec.Generate("root", dns.ECDSAP256SHA256, true, dnssec.Times{Created: now, Publish: now, Activate: now}); err == nil {
		p.keys.DNSKEY.Hdr.Name = "."
		p.ring, err = dnssec.NewKeys([]*dnssec.Key{p.keys}, time.Hour, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	p.signer, p.own = dnssec.New(dnssec.NewMetrics()), ownAddr()
	at := netip.AddrPortFrom(p.own, 53).String()
	conn, err := net.ListenPacket("udp", at)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { _ = w.WriteMsg(p.reply(q)) })
	for _, server := range []*dns.Server{{PacketConn: conn, Handler: handler}, {Listener: listener, Handler: handler}} {
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			_ = server.ActivateAndServe() // until the socket is closed
		}()
		t.Cleanup(func() {
			_, _ = conn.Close(), listener.Close()
			<-stopped
		})
	}
}

// resolver runs a validator until the test ends, with a root zone to begin with.
func resolver(t *testing.T, v *validator, p *parentZone) stub {
	t.Helper()
	bin, err := exec.LookPath(v.program)
	if err != nil {
		t.Skipf("%s is not installed (Debian: %s)", v.program, v.debian)
	}
	p.serve(t)
	at := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), ownPort()) // BIND listens on no other loopback address
	ds, dir := p.keys.DS(), t.TempDir()
	digest := fmt.Sprintf("%d %d %d ", ds.KeyTag, ds.Algorithm, ds.DigestType)
	if v.program == "named" {
		digest += fmt.Sprintf("%q", ds.Digest)
	} else {
		digest += ds.Digest
	}
	for name, text := range v.files {
		var out strings.Builder
		err := template.Must(template.New(name).Parse(text)).Execute(&out, map[string]any{"Dir": dir, "Port": at.Port(), "Root": p.own, "Anchor": strings.ReplaceAll(ds.String(), "\t", " "), "Digest": digest})
		if err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(out.String()), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, bin)
	for _, arg := range v.args {
		cmd.Args = append(cmd.Args, strings.ReplaceAll(arg, "DIR", dir))
	}
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		cancel()
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", v.program, err, log.String())
		}
	})
	for end := time.Now().Add(testTimeout); ; {
		if _, err := dns.ExchangeContext(t.Context(), new(dns.Msg).SetQuestion("localhost.", dns.TypeA), at.String()); err == nil {
			return stub{t, at}
		} else if time.Now().After(end) || !pause(t.Context(), 10*time.Millisecond) {
			t.Fatalf("%s does not answer: %v", v.program, err)
		}
	}
}

// TestValidators checks that every installed resolver validates all replies while the answers change
// and the zone-signing key rolls over. (Knot Resolver refuses name servers on loopback addresses.)
//
// The servers' clock advances by one step per query, so neither the rollover nor the rate seen by the
// signer's flood limit depends on the speed of the machine.
func TestValidators(t *testing.T) {
	t.Parallel()
	const (
		questions = 3400 // per resolver
		phase     = questions / 4
		step      = 10 * time.Millisecond
	)
	directors := directorAddrs(t)
	start := time.Now().Truncate(time.Second)
	began, roll := start.Add(-24*time.Hour), start.Add(questions/2*step)
	var steps atomic.Int64
	now := func() time.Time { return start.Add(time.Duration(steps.Load()) * step) }
	keys, all := generateKeys(t, dns.ECDSAP256SHA256, 1,
		dnssec.Times{Created: began, Publish: began, Activate: began}, dnssec.Times{Created: began, Publish: began, Activate: began, Inactive: roll}, dnssec.Times{Created: began, Publish: began, Activate: roll})
	answers := &failoverAnswerer{}
	startDirectors(t, directors, keys, answers, now)
	var resolvers []stub
	for _, v := range []*validator{&unbound, &named, &recursor} {
		if _, err := exec.LookPath(v.program); err != nil {
			t.Logf("without %s, which is not installed (Debian: %s)", v.program, v.debian)
			continue
		}
		resolvers = append(resolvers, resolver(t, v, &parentZone{child: all[0], at: directors}))
	}
	if len(resolvers) == 0 {
		t.Skip("no validating resolver is installed")
	}
	for i := 0; i < questions && !t.Failed(); i++ {
		steps.Store(int64(i))
		zsk := all[1]
		if !now().Before(roll) {
			zsk = all[2]
		}
		if i%phase == 0 { // Each key signs both the normal answer and the failover answer.
			lost := i / phase % 2
			answers.lost.Store(lost == 1)
			for _, s := range resolvers {
				s.awaitAddress("llama.example.test.", []string{"198.51.100.1", "198.51.100.2"}[lost])
			}
		}
		name, qtype, there := "llama.example.test.", []string{"A", "AAAA", "HTTPS", "MX"}[i/8%4], i/8%4 < 2
		switch i % 8 {
		case 0:
			name, qtype, there = "example.test.", []string{"A", "TXT", "SOA", "NS"}[i/8%4], i/8%4 != 1
		case 1:
			name, qtype, there = fmt.Sprintf("absent%d.example.test.", i), "A", false
		case 2:
			name, qtype, there = "down.ent.example.test.", "A", false
		case 3:
			name, qtype, there = fmt.Sprintf("x%d.wild.example.test.", i), "TXT", true
		case 4:
			name, qtype, there = "mail.example.test.", "A", true
		}
		for _, s := range resolvers {
			answer := s.ask(name, qtype, "").Answer
			if got := len(answer) > 0; got != there {
				t.Errorf("%s %s has an answer: %v", name, qtype, got)
			}
			// Each wildcard name is new, so its signature cannot come from a cache.
			if strings.Contains(name, ".wild.") && !signedBy(answer, zsk) {
				t.Errorf("%s is not signed by key %d: %v", name, zsk.DNSKEY.KeyTag(), answer)
			}
		}
	}
}

// awaitAddress waits until the resolver's cached answer expires and name resolves to want.
func (s stub) awaitAddress(name, want string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), testTimeout)
	defer cancel()
	for got := s.address(name, ""); got != want; got = s.address(name, "") {
		if s.Failed() || !pause(ctx, 10*time.Millisecond) {
			s.Fatalf("%s resolves to %s, want %s", name, got, want)
		}
	}
}

// signedBy reports whether records contain a signature by key.
func signedBy(records []dns.RR, key *dnssec.Key) bool {
	return slices.ContainsFunc(records, func(rr dns.RR) bool {
		sig, ok := rr.(*dns.RRSIG)
		return ok && sig.KeyTag == key.DNSKEY.KeyTag()
	})
}
