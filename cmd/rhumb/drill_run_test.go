package main

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// With -o json, stdout must contain nothing but JSON.
func TestDrillRunAsJSON(t *testing.T) {
	slowtest.SkipSlow(t, "it runs whole drills, each in one goroutine")
	code, stdout, stderr := rhumb(t, "drill", "run", "director-loss", "-o", "json")
	var runs []struct {
		Drill string `json:"drill"`
		OK    bool   `json:"ok"`
	}
	if err := json.Unmarshal([]byte(stdout), &runs); err != nil || len(runs) != 1 || runs[0].Drill != "director-loss" || !runs[0].OK {
		t.Errorf("%v: %+v", err, runs)
	}
	if code != exitOK || stderr != "" {
		t.Errorf("exit %d with %q", code, stderr)
	}
}

// Third-party servers are listed as policies, and invalid comparisons fail before any process
// starts.
func TestDrillLiveComparison(t *testing.T) {
	if code, stdout, _ := rhumb(t, "drill", "policies"); code != exitOK || !strings.Contains(stdout, "\ngdnsd+haproxy ") {
		t.Errorf("exit %d with %q", code, stdout)
	}
	for args, want := range map[string]string{
		"--compare route53 region-loss":    "gdnsd, pdns, knot, optionally with one of haproxy, nginx",
		"--compare gdnsd+knot region-loss": "unknown third-party server",
		"--compare gdnsd rollout":          "Rhumb's own daemons",
		"--seeds 2 region-loss":            "--compare",
	} {
		code, _, stderr := rhumb(t, strings.Fields("drill run --live --net loopback "+args)...)
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d with %q, want %q", args, code, stderr, want)
		}
	}
}

// Files that are empty, unused or too large are reported on stderr.
func TestDrillFileMessages(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"empty.yaml": "",
		"big.yaml":   "",
		"day.yaml":   "{for: 2s, warm: 1s, load: [{shape: diurnal}]}",
		"rtt.csv":    "eastus,westeurope,80\nnorthpole,eastus,9\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Truncate("big.yaml", maxDrillSize+1); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"check empty.yaml", "warning: empty.yaml is empty", exitOK},
		{"check big.yaml", "the limit is 1 MiB", exitUsage},
		{"run day.yaml --trace trace.csv", "--trace trace.csv is unused", exitOK},
		{"run day.yaml --matrix rtt.csv", `warning: rtt.csv: unknown or ambiguous locations are ignored ("northpole")`, exitOK},
		{"run day.yaml --matrix empty.yaml", "world.network.matrix: empty.yaml is empty", exitFailed},
	} {
		if code, _, stderr := rhumb(t, strings.Fields("drill "+c.args)...); code != c.code || !strings.Contains(stderr, c.want) {
			t.Errorf("%s: exit %d with %q, want %d with %q", c.args, code, stderr, c.code, c.want)
		}
	}
}
