package main

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/loopback"
)

// TestCheckConfigFiles verifies that referenced files are checked unless --skip-files is set, and
// that warnings do not fail the check.
func TestCheckConfigFiles(t *testing.T) {
	f := configtest.New(t, time.Now())
	at := configtest.Endpoint(t, "http://127.0.0.1:8080")
	f.Region("eu-west", "eu-west", f.Now, 30*configtest.Day, at)
	f.Write("keys.yaml", "keys: []\n")
	file := f.Write("agent.yaml", strings.Replace(keyedAgentConfig, "127.0.0.1:0", "127.0.0.1:7946", 1))

	code, stdout, stderr := rhumb(t, "check", "config", file)
	want := "warning: " + file + ":11: agent.auth.keys_file: "
	if code != exitOK || stderr != "" || !strings.HasPrefix(stdout, want) || !strings.HasSuffix(stdout, "\n"+file+": ok (agent)\n") {
		t.Errorf("exit %d, %q, %q; want a warning and ok", code, stdout, stderr)
	}
	code, stdout, _ = rhumb(t, "check", "config", file, "-o", "json")
	var v checkResult
	if err := json.Unmarshal([]byte(stdout), &v); err != nil || code != exitOK || !v.OK || len(v.Warnings) != 1 || v.Warnings[0].Path != "agent.auth.keys_file" {
		t.Errorf("exit %d, %+v, %v", code, v, err)
	}

	f.Region("eu-west", "eu-west", f.Now.Add(-40*configtest.Day), 30*configtest.Day, at)
	expired := f.Now.Add(-10 * configtest.Day).UTC().Format("2006-01-02 15:04 UTC")
	code, _, stderr = rhumb(t, "check", "config", file)
	if want := file + ":2: fleet.cert_file: the certificate in " + f.Path("eu-west.pem") + " expired on " + expired + "; issue a new one"; code != exitUsage || !strings.Contains(stderr, "\n"+want) || !strings.HasPrefix(stderr, "warning: ") {
		t.Errorf("exit %d, %q; want %q", code, stderr, want)
	}
	if code, stdout, _ := rhumb(t, "check", "config", file, "--skip-files"); code != exitOK || stdout != file+": ok (agent)\n" {
		t.Errorf("with --skip-files: exit %d, %q", code, stdout)
	}
}

func TestAnOwnFileIsCheckedWithItsGeneratedFile(t *testing.T) {
	f := configtest.New(t, time.Now())
	generated := f.Write("agent.yaml", strings.Replace(keyedAgentConfig, "127.0.0.1:0", "127.0.0.1:7946", 1))
	own := f.Write("agent.own.yaml", "agent: {learn_slots: false}\n")
	if code, stdout, stderr := rhumb(t, "check", "config", own, "--skip-files"); code != exitOK || stdout != generated+": ok (agent)\n" {
		t.Errorf("exit %d, %q, %q", code, stdout, stderr)
	}
	f.Write("agent.own.yaml", "agent: {learn_slot: false}\n")
	if code, _, stderr := rhumb(t, "check", "config", own, "--skip-files"); code != exitUsage || !strings.Contains(stderr, own+":1: agent.learn_slot") {
		t.Errorf("with a typo: exit %d, %q", code, stderr)
	}
}

// TestCheckDelegation covers invalid arguments and a zone without name servers.
func TestCheckDelegation(t *testing.T) {
	closed := closedAddr(t)
	for _, test := range []struct {
		args []string
		code int
		want string
	}{
		{nil, exitUsage, "exactly one of ZONE and --config"},
		{[]string{"example.com", "--config", "x.yaml"}, exitUsage, "exactly one of ZONE and --config"},
		{[]string{"example.com", "--parent", "ns1"}, exitUsage, "must be ADDRESS:PORT"},
		{[]string{"bad..name", "--parent", closed, "--admin", closed}, exitUsage, "is not a valid zone name"},
		{[]string{"example.com", "--parent", closed, "--admin", closed}, exitFailed, "no name server of example.com is known"},
	} {
		code, stdout, stderr := rhumb(t, append([]string{"check", "delegation", "--resolver", closed}, test.args...)...)
		if code != test.code || !strings.Contains(stdout+stderr, test.want) {
			t.Errorf("%q: exit %d, %q, %q; want %d and %q", test.args, code, stdout, stderr, test.code, test.want)
		}
	}
}

// The check must fail if there are no regions, or a request fails in a region that gets clients.
func TestCheckRegionsWithoutPods(t *testing.T) {
	const llama = `"models":[{"name":"llama","pods_taking":0}]`
	for _, c := range []struct {
		known, plan string
		code        int
		want        string
	}{
		{`[]`, "", exitFailed, "no region with a model"},
		{`[{"id":"eu","state":"ready",` + llama + `}]`, `{"model":"llama","label":"llama"},{"model":"removed","label":"removed"}`, exitFailed, "2 of 2 test requests failed"},
		{`[{"id":"eu","state":"draining","heard":"not",` + llama + `},{"id":"us"}]`, "", exitOK, "skipped: the region has no model"},
		{`[{"id":"eu","state":"draining",` + llama + `}]`, "", exitOK, "skipped: drained, and fails"},
		{`[{"id":"eu","state":"draining","heard":"not",` + llama + `}]`, `{"model":"llama","barred":true}`, exitFailed, "1 of 1 test requests failed"},
	} {
		responses := map[string]string{"/api/v1/regions": c.known, "/api/v1/plan": `{"services":[` + c.plan + `]}`}
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, responses[r.URL.Path]) }))
		code, stdout, stderr := rhumb(t, "check", "regions", "example.invalid", "--resolver", closedAddr(t), "--admin", strings.TrimPrefix(s.URL, "http://"))
		s.Close()
		if code != c.code || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: exit %d, %q, %q", c.known, code, stdout, stderr)
		}
	}
}

// closedAddr returns the address of a stopped local server, which keeps lookups off the network.
func closedAddr(t *testing.T) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", loopback.AnyPort())
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	return l.Addr().String()
}
