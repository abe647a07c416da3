package main

import (
	"encoding/json"
	"strings"
	"testing"
)

// With -o json, stdout must contain nothing but JSON.
func TestDrillRunAsJSON(t *testing.T) {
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
