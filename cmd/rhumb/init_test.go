package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// runDaemon runs a daemon from a directory of rhumb init until the test ends. It listens only on the given
// address.
func runDaemon(t *testing.T, daemon, dir, at string, settings ...string) {
	t.Helper()
	args := []string{daemon, "-c", filepath.Join(dir, daemon+".yaml")}
	for _, s := range append(settings, "gossip.bind="+at+":7946", "admin.listen="+at+":8088") {
		args = append(args, "--set", s)
	}
	ctx, stop := context.WithCancel(context.Background())
	log, done := &logBuffer{}, make(chan int, 1)
	go func() { done <- run(ctx, args, io.Discard, log) }()
	t.Cleanup(func() {
		stop()
		if code := <-done; code != exitOK || t.Failed() {
			t.Errorf("the %s exited with %d:\n%s", daemon, code, log)
		}
	})
}

// TestInitThenCheckFleet starts a director and an agent from the generated files, and sends a request through
// both.
func TestInitThenCheckFleet(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Setenv(home.Variable, t.TempDir())
	a := layout.Random().Net.Addr().As4()
	address := func(host byte) string { return netip.AddrFrom4([4]byte{a[0], a[1], 8, host}).String() }
	director, agent, dir := address(1), address(2), filepath.Join(t.TempDir(), "my fleet")
	code, stdout, stderr := rhumb(t, "init", "--dir", dir, "--zone", "inference.test", "--model", "llama",
		"--region", "eu,location=aws/eu-west-1,address="+agent, "--director", "ns1,address="+director)
	if code != exitOK || !strings.Contains(stdout, "-f '"+dir+"/eu/secrets.yaml'") || !strings.Contains(stdout, "only one director") {
		t.Fatalf("init: exit %d\n%s%s", code, stdout, stderr)
	}
	write := func(name, text string) string {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}

	o := tritontest.DefaultOptions()
	o.Addr, o.MetricsAddr, o.Models = agent+":0", "", append(o.Models, tritontest.DefaultModel("llama"))
	pod := tritontest.New(o)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pod.Close)
	write("machines/eu/pods.yaml", fmt.Sprintf("pods: [{name: p, http: %q}]\n", pod.Addr()))
	runDaemon(t, "director", filepath.Join(dir, "machines/ns1"), director, "director.dns.listen="+director+":5300", "director.redirect.listen="+director+":8443")
	runDaemon(t, "agent", filepath.Join(dir, "machines/eu"), agent, "agent.listen="+agent+":8443", "agent.linger=0s")

	check := []string{"check", "fleet", dir, "--dns-port", "5300", "--port", "8443"}
	code, stdout, stderr = rhumb(t, append(check, "--wait", waitTimeout.String(), "-o", "json")...)
	var got fleetResults
	if err := json.Unmarshal([]byte(stdout), &got); err != nil || code != exitOK || len(got) != 1 || len(got[0].Results) != 1 {
		t.Fatalf("check: exit %d, %v\n%s%s", code, err, stdout, stderr)
	}
	code, stdout, stderr = rhumb(t, append(check, "--key-file", write("wrong.token", "wrong\n"))...)
	if code != exitFailed || !strings.Contains(stdout, "401") || !strings.Contains(stderr, "1 of 1 failed") {
		t.Errorf("check with a wrong key: exit %d\n%s%s", code, stdout, stderr)
	}

	if stored, err := home.LoadContext(); err != nil || stored.Admin[0] != "https://127.0.0.1:8088" || !strings.HasPrefix(stored.CAFile, dir) || home.IsAbsent(stored.TokenFile) {
		t.Errorf("the stored context is %+v, %v", stored, err)
	}

	write("eu/values.yaml", "# mine\n")
	if code, _, stderr = rhumb(t, "init", "--dir", dir, "--routed"); code != exitFailed || !strings.Contains(stderr, "eu/values.yaml; merge") {
		t.Errorf("init with an edited file: exit %d, %s", code, stderr)
	}
}

func TestInitUsageErrors(t *testing.T) {
	dir := t.TempDir()
	for want, args := range map[string][]string{
		"give --zone":           {"init", "--dir", dir},
		"that rhumb init wrote": {"check", "fleet", dir},
	} {
		if code, _, stderr := rhumb(t, args...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%v: exit %d, %q, want %q", args, code, stderr, want)
		}
	}
}
