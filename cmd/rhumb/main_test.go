package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "rhumb" { // see restartRig.install
		main()
	}
	debug.SetGCPercent(400)                      // fleets in virtual time allocate quickly
	state, err := os.MkdirTemp("", "rhumb-home") // tests must not use the developer's keys and context
	if err := errors.Join(err, os.Setenv(home.Variable, state)); err != nil {
		panic(err)
	}
	home.ServiceDir = filepath.Join(state, "no-service")
	goleak.VerifyTestMain(gossiptest.Patient{M: m}, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(state)
		os.Exit(code)
	}))
}

// rhumb runs a command line and returns its exit code and what it printed.
func rhumb(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	code = run(t.Context(), args, &out, &errs)
	return code, out.String(), errs.String()
}

func TestExitCodes(t *testing.T) {
	bad := filepath.Join(t.TempDir(), "bad.yaml")
	if err := os.WriteFile(bad, []byte("director: {}\nagnet: {}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		args           string
		code           int
		stdout, stderr string // substrings
	}{
		{"version", exitOK, "rhumb ", ""},
		{"version -o json", exitOK, `"platform":`, ""},
		{"version -o xml", exitUsage, "", `"xml": use text or json`},
		{"version now", exitUsage, "", "see rhumb version --help"},
		{"--help", exitOK, "Available Commands", ""},
		{"", exitOK, "Available Commands", ""},
		{"vresion", exitUsage, "", "version"},
		{"version --no-such-flag", exitUsage, "", "--no-such-flag"},
		{"serve http://user:secret@host", exitUsage, "", "got rhumb serve http://xxxxx@host"},
		{"check config", exitUsage, "", "want rhumb check config FILE, got"},
		{"check confgi", exitUsage, "", `rhumb check: no such command "confgi"`},
		{"check", exitUsage, "", "rhumb check: missing subcommand; see rhumb check --help"},
		{"gossip key", exitUsage, "", "rhumb gossip key: missing subcommand"},
		{"check config absent.yaml", exitUsage, "", "absent.yaml"},
		{"check config " + bad, exitUsage, "", bad + ":2: agnet: no such key; did you mean agent?"},
		{"check config --set zone.ttl=1 --skip-files ../../deploy/director.yaml", exitUsage, "", "flag --set: zone.ttl"},
		{"check config --skip-files ../../deploy/director.yaml", exitOK, "../../deploy/director.yaml: ok (director)\n", ""},
		{"check config --skip-files --print --set agent.limits.body=1MiB ../../deploy/agent.yaml", exitOK, "    body: 1MiB\n    connect_timeout: 2s\n", ""},
		{"check config --skip-files ../../deploy/agent.yaml", exitOK, "../../deploy/agent.yaml: ok (agent)\n", ""},
	}
	for _, test := range tests {
		t.Run(test.args, func(t *testing.T) {
			code, stdout, stderr := rhumb(t, strings.Fields(test.args)...)
			if code != test.code || !strings.Contains(stdout, test.stdout) || !strings.Contains(stderr, test.stderr) {
				t.Errorf("exit %d, want %d\nstdout: %s\nstderr: %s", code, test.code, stdout, stderr)
			}
			if (code == exitOK) != (stderr == "") {
				t.Errorf("exit %d with %q on the error output", code, stderr)
			}
		})
	}
}

func TestCheckConfigJSON(t *testing.T) {
	code, stdout, _ := rhumb(t, "check", "config", "-o", "json", "--skip-files", "--set", "zone.serial=x", "../../deploy/director.yaml")
	var v checkResult
	if err := json.Unmarshal([]byte(stdout), &v); err != nil {
		t.Fatalf("%v: %s", err, stdout)
	}
	if code != exitUsage || v.OK || len(v.Problems) != 1 || v.Problems[0].Path != "zone.serial" {
		t.Errorf("exit %d: %+v", code, v)
	}
}
