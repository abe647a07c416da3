package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/fuzz"
)

func TestDrillFuzz(t *testing.T) {
	slowtest.SkipSlow(t, "it runs whole drills, each in one goroutine")
	code, stdout, stderr := rhumb(t, "drill", "fuzz", "--for", "0", "--drills", "2", "--seed", "51", "-o", "json")
	var report fuzz.Report
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		t.Fatal(err, stdout)
	}
	if code != exitOK || stderr != "" || report.Drills != 2 || report.Requests == 0 || report.Virtual < 4*time.Minute {
		t.Errorf("exit %d, %+v, %q", code, report, stderr)
	}
	// These clients give up before any pod could respond, so they fail beside free slots.
	text, err := os.ReadFile("../../simulations/fuzz/testdata/impatient-clients.yaml")
	if err != nil {
		t.Fatal(err)
	}
	hopeless := filepath.Join(t.TempDir(), "hopeless.yaml")
	if err := os.WriteFile(hopeless, []byte(strings.Replace(string(text), "first: 10s", "first: 10ms", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, stdout, _ := rhumb(t, "drill", "fuzz", "--again", hopeless); code != exitFailed || !strings.Contains(stdout, "1 violated converged") {
		t.Errorf("exit %d with %q of a drill that fails", code, stdout)
	}
	for _, wrong := range []string{"--for -1s", "--for 0", "--drills -1", "--except clam", "--again absent.yaml", "now"} {
		if code, _, _ := rhumb(t, strings.Fields("drill fuzz --seed 51 "+wrong)...); code != exitUsage {
			t.Errorf("%s: exit %d", wrong, code)
		}
	}
}
