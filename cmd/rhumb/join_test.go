package main

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// background runs a command until it ends or the test does. wait returns its exit code.
func background(t *testing.T, args ...string) (output *logBuffer, wait func() int) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	output, done, code := &logBuffer{}, make(chan struct{}), 0
	go func() {
		defer close(done)
		code = run(ctx, args, output, output)
	}()
	t.Cleanup(func() {
		stop()
		if <-done; t.Failed() {
			t.Logf("rhumb %s:\n%s", args[0], output)
		}
	})
	return output, func() int { <-done; return code }
}

// joinThrough runs a command that invites one machine, and joins with that invitation.
func joinThrough(t *testing.T, inviter []string, flags ...string) (stdout string) {
	t.Helper()
	output, wait := background(t, append(inviter, "--listen", "127.0.0.1:0")...)
	rhumbtest.Eventually(t, waitTimeout, func() bool { return output.count("Waiting at") > 0 }, "the invitation is printed")
	invitation := regexp.MustCompile(`rhumb join (\S+)`).FindStringSubmatch(output.String())[1]
	code, stdout, stderr := rhumb(t, append([]string{"join", invitation}, flags...)...)
	if code != exitOK || wait() != exitOK {
		t.Fatalf("join: exit %d\n%s%s", code, stdout, stderr)
	}
	return stdout
}

func mustRun(t *testing.T, want string, args ...string) {
	t.Helper()
	if code, stdout, stderr := rhumb(t, args...); code != exitOK || !strings.Contains(stdout+stderr, want) {
		t.Fatalf("rhumb %v: exit %d, want %q in\n%s%s", args, code, want, stdout, stderr)
	}
}

// TestJoinRunRenewRevoke follows one machine, which is both region and director, through its life.
func TestJoinRunRenewRevoke(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "home")
	a := layout.Random().Net.Addr().As4()
	at := netip.AddrFrom4([4]byte{a[0], a[1], 9, 1}).String()
	o := tritontest.DefaultOptions()
	o.Addr, o.MetricsAddr, o.Models = at+":0", "", append(o.Models, tritontest.DefaultModel("llama"))
	pod := tritontest.New(o)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pod.Close)

	initFleet := []string{"init", "--invite", "--zone", "inference.test", "--region", "eu,location=aws/eu-west-1,address=" + at, "--director", "ns1,region=eu"}
	if got := joinThrough(t, initFleet, "--backend", "http://"+pod.Addr()); !strings.Contains(got, "as region eu and director ns1") {
		t.Errorf("join printed %s", got)
	}
	// Move the listeners to unprivileged ports of the test's own address.
	local := strings.NewReplacer(`":443"]`, `"`+at+`:9443"]`+"\n  linger: 0s", `":8443"`, `"`+at+`:8443"`, "127.0.0.1:808", at+":808", "0.0.0.0:", at+":",
		`":908`, `"`+at+":908",
		"ns1-gossip.key", "ns1-gossip.key\n  bind: "+at+":7946")
	for _, name := range []string{"home/member/agent.yaml", "home/member/director.yaml", "home/context.json"} {
		text, err := os.ReadFile(name)
		edited := regexp.MustCompile(`listen: \[.*:53"\]`).ReplaceAllString(local.Replace(string(text)), `listen: ["`+at+`:5300"]`)
		if err != nil || os.WriteFile(name, []byte(edited), 0o600) != nil {
			t.Fatal(name, err)
		}
	}
	background(t, "run")
	mustRun(t, "llama", "check", "fleet", "--model", "llama", "--dns-port", "5300", "--port", "9443", "--wait", waitTimeout.String())
	mustRun(t, "eu", "status")
	closed := closedAddr(t)
	if _, stdout, _ := rhumb(t, "check", "delegation", "inference.test", "--parent", closed, "--resolver", closed); !strings.Contains(stdout, "the certificate of region eu") {
		t.Errorf("check delegation has not used the stored context:\n%s", stdout)
	}
	mustRun(t, "eu", "weight", "eu", "90", "--force", "--reason", "the context has the operator")
	changeKeysAndRoutes(t, "https://"+at+":9443")
	checkRedirectsOn(t, "https://"+at+":9443")

	keyIDs := func() (ids string) {
		var all []operator.Certificate
		getAdmin(t, certificatesPath, &all)
		for _, c := range all {
			ids += c.Key + " "
		}
		return ids
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool { return len(strings.Fields(keyIDs())) == 2 }, "both members report their keys")
	old := strings.Fields(keyIDs())
	mustRun(t, "rhumb invite eu", "invite")
	if got := joinThrough(t, []string{"invite", "ns1"}); !strings.Contains(got, "loads the changes") {
		t.Errorf("the second join printed %s", got)
	}
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		ids := keyIDs()
		return len(strings.Fields(ids)) == 2 && !strings.Contains(ids, old[0]) && !strings.Contains(ids, old[1])
	}, "both daemons switch to new keys without a restart")

	mustRun(t, "certificates  2", "keygen", "revoke", "eu")
	mustRun(t, "", "gossip", "revoke", filepath.Join("fleet", "keys", "revoked.pem"))
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		var all []adminapi.Region
		getAdmin(t, "/api/v1/regions", &all)
		return len(all) == 0
	}, "the revoked region is gone")

	t.Setenv(home.Variable, "other")
	joinThrough(t, []string{"init", "--invite", "--region", "us,location=aws/us-east-1,address=192.0.2.20"}, "--backend", "http://"+pod.Addr())
	t.Setenv(home.Variable, "home")
	mustRun(t, "the gossip key: run rhumb gossip key rotate\n  a TLS certificate", "retire", "region", "us")
	if _, _, stderr := rhumb(t, "renew", "--dir", "fleet/keys"); !strings.Contains(stderr, "not renewed: eu, ns1, which") {
		t.Errorf("renew still knows the retired region: %s", stderr)
	}
}

// checkRedirectsOn checks that a gateway's port serves the redirector under its name, over both versions of HTTP.
func checkRedirectsOn(t *testing.T, gateway string) {
	t.Helper()
	for _, h2 := range []bool{false, true} {
		transport := &http.Transport{ForceAttemptHTTP2: h2, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		for _, c := range []struct {
			method, host, path string
			want               int
		}{
			{http.MethodGet, "route.inference.test", "/v1/route?model=llama", http.StatusOK},
			{http.MethodPost, "Route.inference.test.:443", "/v2/models/llama/generate", http.StatusTemporaryRedirect},
			{http.MethodPost, "eu.route.inference.test", "/v2/models/llama/generate", http.StatusUnauthorized},
		} {
			req, _ := http.NewRequestWithContext(t.Context(), c.method, gateway+c.path, strings.NewReader("{}"))
			req.Host = c.host
			res, err := transport.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, res.Body)
			if _ = res.Body.Close(); res.StatusCode != c.want {
				t.Errorf("%s %s%s: status %d, want %d", res.Proto, c.host, c.path, res.StatusCode, c.want)
			}
		}
		transport.CloseIdleConnections()
	}
}

// getAdmin reads from the admin API of the stored context.
func getAdmin(t *testing.T, path string, into any) {
	t.Helper()
	stored, err := home.LoadContext()
	if err != nil {
		t.Fatal(err)
	}
	c, err := adminclient.New(adminclient.Options{Address: stored.Admin[0], TokenFile: stored.TokenFile})
	if err == nil {
		err = c.Get(t.Context(), path, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestInitPrintsTheStepsOfItsDeployment(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "home")
	steps := map[string]string{"helm": "helm upgrade", "copy": "systemctl enable --now rhumb-director", "join": "rhumb invite --dir join"}
	for deploy := range steps {
		_, stdout, stderr := rhumb(t, "init", "--dir", deploy, "--deploy", deploy, "--zone", "z.test", "--model", "llama", "--director", "ns1,address=192.0.2.1",
			"--region", "eu,location=aws/eu-west-1,address=192.0.2.10", "--region", "us,location=aws/us-east-1,address=192.0.2.20")
		for other, step := range steps {
			if strings.Contains(stdout, step) != (other == deploy) {
				t.Errorf("--deploy %s, looking for %q:\n%s%s", deploy, step, stdout, stderr)
			}
		}
	}
	mustRun(t, "no longer used: copy/machines/us\n\nStop what you removed", "init", "--dir", "copy", "--remove", "us")
	mustRun(t, "copy/keys/revoked.pem", "keygen", "revoke", "--fleet", "copy/keys/fleet.pem", "us")
}

func TestJoinUsageErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "home")
	invitation := "eu@127.0.0.1:1/" + strings.Repeat("A", 48)
	for want, args := range map[string]string{
		"copy the whole line":    "join " + invitation[:40],
		"--backend 1 of 1":       "join " + invitation + " --backend ftp://x",
		"run rhumb join first":   "run",
		"run rhumb init":         "invite",
		"at most 24h":            "invite --expires 48h",
		"need --invite":          "init --expires 5m",
		"with --deploy helm; re": "init --invite --deploy helm",
	} {
		if code, _, stderr := rhumb(t, strings.Fields(args)...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d, %q, want %q", args, code, stderr, want)
		}
	}
}
