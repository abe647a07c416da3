package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// runRegionOnPort8443 runs an agent from a copy of its files, in a directory named after the region. It gets another
// certificate, because that of rhumb init grants port 443, and a region whose endpoint does not answer is not ready.
func runRegionOnPort8443(t *testing.T, region, host, pod string) {
	t.Helper()
	mustRun(t, "", "keygen", "region", region, "--out", region, "--endpoint", "https://"+region+".region.inference.test:8443="+host)
	dir := filepath.Join(region, "machine")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("fleet", "machines", region))); err != nil {
		t.Fatal(err)
	}
	config, err := os.ReadFile(filepath.Join(dir, "agent.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	config = regexp.MustCompile(`(https://\w+\.region\.inference\.test)(:443)?`).ReplaceAll(config, []byte("$1:8443"))
	for name, text := range map[string][]byte{"agent.yaml": config, "pods.yaml": fmt.Appendf(nil, "pods: [{name: p, http: %q}]\n", pod)} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cert, err := filepath.Abs(filepath.Join(region, region))
	if err != nil {
		t.Fatal(err)
	}
	runDaemon(t, "agent", dir, host, "agent.listen="+host+":8443", "agent.linger=0s", "fleet.cert_file="+cert+".pem", "fleet.key_file="+cert+".key")
}

// TestRetire retires a model, a running region and a director that never ran from a fleet of rhumb init.
func TestRetire(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "home")
	a := layout.Random().Net.Addr().As4()
	at := func(host byte) string { return netip.AddrFrom4([4]byte{a[0], a[1], 7, host}).String() }
	mustRun(t, "", "init", "--deploy", "copy", "--zone", "inference.test", "--model", "llama", "--model", "old",
		"--director", "ns1,address="+at(1), "--director", "ns2,address="+at(2),
		"--region", "eu,location=aws/eu-west-1,address="+at(3), "--region", "us,location=aws/us-east-1,model=llama,address="+at(4))
	o := tritontest.DefaultOptions()
	o.Addr, o.MetricsAddr, o.Models = at(5)+":0", "", append(o.Models, tritontest.DefaultModel("llama"), tritontest.DefaultModel("old"))
	pod := tritontest.New(o)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pod.Close)
	gatewayCA, err := filepath.Abs("fleet/machines/ns1/trust/tls-ca.crt")
	if err != nil {
		t.Fatal(err)
	}
	// The director runs from a copy, which the retirement of ns2 does not update.
	if err := os.CopyFS("ns1", os.DirFS("fleet/machines/ns1")); err != nil {
		t.Fatal(err)
	}
	runDaemon(t, "director", "ns1", at(1), "director.dns.listen="+at(1)+":5300", "director.redirect.listen="+at(1)+":8443",
		"admin.tls.cert_file=", "admin.tls.key_file=", "fleet.gateway_ca_file="+gatewayCA)
	for region, host := range map[string]string{"eu": at(3), "us": at(4)} {
		runRegionOnPort8443(t, region, host, pod.Addr())
	}
	stored, err := home.LoadContext()
	if stored.Admin = []string{at(1) + ":8088"}; err != nil || stored.Save() != nil {
		t.Fatal(err)
	}
	await := func(what string, want func(status string) bool) {
		t.Helper()
		rhumbtest.Eventually(t, waitTimeout, func() bool {
			_, status, _ := rhumb(t, "status")
			return want(strings.Join(strings.Fields(status), " "))
		}, what)
	}
	planned := func() int {
		var plan adminapi.Plan
		getAdmin(t, "/api/v1/plan", &plan)
		return len(slices.DeleteFunc(plan.Services, func(s adminapi.Service) bool { return s.Model != "llama" && s.Model != "old" }))
	}
	await("both regions serve", func(s string) bool {
		var o adminapi.Overview
		if strings.Count(s, " ready ") != 2 || strings.Contains(s, "address ") || strings.Count(s, " llama 1 ") != 2 || !strings.Contains(s, " old 1 ") {
			return false
		}
		getAdmin(t, overviewPath, &o)
		return len(o.Models) == 2 && planned() == 2
	})

	for _, step := range []struct {
		args string
		code int
		want string
	}{
		{"retire region eu", exitFailed, "no other region in service has pods for old"},
		{"retire region ue", exitUsage, "has no certificate of region ue"},
		{"retire region operator", exitUsage, "is the certificate of operator operator"},
		{"retire director ns1", exitUsage, "choose a director that stays"},
		{"retire model olds", exitUsage, "did you mean old?"},
		{"retire model llama", exitUsage, "region us has no other model"},
		{"retire model old --undo", exitUsage, "is not retired"},
		{"retire model old", exitOK, "fleet/init.json"},
		{"weight eu 50 --reason test", exitOK, ""},
		{"retire region eu --wait 1ms", exitFailed, "run the command again"},
		{"retire region eu --wait 1ms --force --cert eu/eu.pem", exitOK, "ended the override weight eu 50%"},
		{"retire director ns2 --dns-port 5300 --wait " + waitTimeout.String(), exitOK, "no longer list it"},
	} {
		if code, stdout, stderr := rhumb(t, strings.Fields(step.args)...); code != step.code || !strings.Contains(stdout+stderr, step.want) {
			t.Fatalf("%s: exit %d, want %d with %q\n%s%s", step.args, code, step.code, step.want, stdout, stderr)
		}
		if step.args == "retire model old" {
			await("the plan that a drain is checked against lacks the model", func(string) bool { return planned() == 1 })
		}
	}

	await("nothing is left", func(s string) bool { return !regexp.MustCompile(`\b(eu|old|ns2)\b`).MatchString(s) })
	var overrides override.Standing
	if getAdmin(t, overridesPath, &overrides); len(overrides.Holds) != 1 || overrides.Holds[0].String() != "retire model old" {
		t.Errorf("overrides: %+v", overrides)
	}
	if _, stdout, stderr := rhumb(t, "renew", "--dir", "fleet/keys"); regexp.MustCompile(`\b(eu|ns2)\b`).MatchString(stdout + stderr) {
		t.Errorf("renew knows a retired member:\n%s%s", stdout, stderr)
	}
}

func TestRetirementAsksEveryNameServer(t *testing.T) {
	a := layout.Random().Net.Addr().As4()
	at := func(host byte) netip.Addr { return netip.AddrFrom4([4]byte{a[0], a[1], 6, host}) }
	r := directorRetirement{dnsPort: 5300}
	r.cmd, r.seen.Zone = &cobra.Command{}, "z.test"
	r.cmd.SetContext(t.Context())
	var servers []dnsserver.NameServer
	for i := range byte(4) {
		name := fmt.Sprint("ns", i+1)
		servers = append(servers, dnsserver.NameServer{Name: name, Addrs: []netip.Addr{at(i + 1)}})
		r.seen.NameServers = append(r.seen.NameServers, adminapi.NameServer{Name: name, Addresses: []string{at(i + 1).String()}})
	}
	// ns1 has dropped ns4, ns2 has not, and ns3 is down.
	for i, listed := range [][]dnsserver.NameServer{servers[:3], servers} {
		o := dnsserver.DefaultOptions()
		o.Zone.Name, o.Zone.Serial, o.Zone.NS, o.Answerer = "z.test", 1, listed, noNames{}
		o.Listen = []string{netip.AddrPortFrom(servers[i].Addrs[0], r.dnsPort).String()}
		s, err := dnsserver.New(o)
		if err == nil {
			err = s.Bind(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		var running sync.WaitGroup
		running.Go(func() { _ = s.Run(t.Context()) })
		t.Cleanup(running.Wait)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		return slices.Equal(r.unconfirmed([]string{"ns4.z.test."}), []string{"ns2 (still lists it)", "ns3 (no answer)"})
	}, "only ns1 confirms the retirement")

	// Behind NAT, the operator's own director answers only on its admin port.
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(adminapi.Overview{NameServers: r.seen.NameServers[:3]})
	}))
	defer admin.Close()
	client, err := adminclient.New(adminclient.Options{Address: admin.Listener.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	r.client = client
	r.seen.Director = "ns3"
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		return slices.Equal(r.unconfirmed([]string{"ns4.z.test."}), []string{"ns2 (still lists it)"})
	}, "ns3 confirms through its admin API")
}

// noNames is an answerer for a zone that has only static records.
type noNames struct{}

func (noNames) Generation() uint64 { return 1 }

func (noNames) Prefetch([]netip.Addr) {}

func (noNames) ReplyDelay() time.Duration { return 0 }

func (noNames) Lookup(string, dnsserver.Client) (*dnsserver.Answer, uint8, dnsserver.Result) {
	return nil, 0, dnsserver.NotFound
}

func TestSoleModels(t *testing.T) {
	region := func(id, state string, pods int) adminapi.Region {
		return adminapi.Region{ID: id, State: state, Models: []adminapi.Model{{Name: "llama", Pods: pods}}}
	}
	for _, c := range []struct {
		all  []adminapi.Region
		sole bool
	}{
		{[]adminapi.Region{region("eu", "ready", 1), region("us", "ready", 1)}, false},
		{[]adminapi.Region{region("eu", "ready", 1), region("us", "ready", 0)}, true},
		{[]adminapi.Region{region("eu", "draining", 1), region("us", "lost", 1)}, true},
		{[]adminapi.Region{region("eu", "ready", 0), region("us", "ready", 0)}, false},
		{[]adminapi.Region{region("eu", "ready", 0), {ID: "us", State: "ready"}}, true},
	} {
		if got := soleModels(&c.all[0], c.all); slices.Contains(got, "llama") != c.sole {
			t.Errorf("%+v: %q", c.all, got)
		}
	}
}
