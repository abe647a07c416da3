package node

import (
	"context"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/dnsserver"
)

// TestDigExamples runs the dig examples in the manual, and compares the output by line. A star matches
// variable text.
func TestDigExamples(t *testing.T) {
	dig, err := exec.LookPath("dig")
	if err != nil {
		t.Skip("dig is not installed (Debian: bind9-dnsutils)")
	}
	page, err := os.ReadFile("../../docs/dns.md")
	if err != nil {
		t.Fatal(err)
	}
	server := documented(t)
	count := 0
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllSubmatch(page, -1) {
		for _, example := range strings.Split(string(block[1]), "$ dig @ns1.inference.example.com ")[1:] {
			command, want, _ := strings.Cut(example, "\n")
			args := append([]string{"-r", "@" + server.Addr().String(), "-p", strconv.Itoa(int(server.Port()))}, strings.Fields(command)...)
			ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
			out, err := exec.CommandContext(ctx, dig, args...).CombinedOutput()
			cancel()
			if err != nil {
				t.Fatalf("dig %s: %v\n%s", command, err, out)
			}
			count++
			got := strings.Split(strings.TrimSpace(string(out)), "\n")
			for i, line := range strings.Split(strings.TrimSpace(want), "\n") {
				pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.Join(strings.Fields(line), " ")), `\*`, `[0-9a-f]+`)
				if i >= len(got) || !regexp.MustCompile("^"+pattern+"$").MatchString(strings.Join(strings.Fields(got[i]), " ")) {
					t.Errorf("dig %s: line %d is not %s:\n%s", command, i+1, line, out)
					break
				}
			}
		}
	}
	if count < 5 {
		t.Errorf("%d examples found", count)
	}
}

// documented serves the documentation's zone with three lightly loaded regions.
func documented(t *testing.T) netip.AddrPort {
	t.Helper()
	r := newRig(t, director.Host{Label: "llama", Model: "llama"}, director.Host{Label: "chat", Model: "llama", Places: 2}).
		region("us-east", virginia, serves("llama", 24, 1)).
		region("eu-west", dublin, serves("llama", 24, 1)).
		region("ap-northeast", tokyo, serves("llama", 24, 1))
	r.set.ttl = DefaultOptions().TTL
	r.applySettings(r.set)
	a := r.answers()
	a.zone = "inference.example.com."
	return nameServer(t, a)
}

// nameServer serves DNS from a until the test ends.
func nameServer(t *testing.T, a *answerer) netip.AddrPort {
	t.Helper()
	return serveZone(t, a.zone, a)
}

func serveZone(t *testing.T, zone string, a dnsserver.Answerer) netip.AddrPort {
	t.Helper()
	o := dnsserver.DefaultOptions()
	o.Zone.Name, o.Zone.Serial, o.Answerer, o.Listen = zone, 1, a, []string{"127.0.0.1:0"}
	o.Zone.NS = []dnsserver.NameServer{{Name: "ns1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.53")}}}
	s, err := dnsserver.New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	if err := s.Bind(ctx); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s.Addrs()[0]
}
