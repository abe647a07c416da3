package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/hunt"
)

func TestDrillFuzz(t *testing.T) {
	code, stdout, stderr := rhumb(t, "drill", "fuzz", "--for", "0", "--drills", "2", "--seed", "51", "-o", "json")
	var report hunt.Report
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		t.Fatal(err, stdout)
	}
	if code != exitOK || stderr != "" || report.Drills != 2 || report.Requests == 0 || report.Virtual < 4*time.Minute {
		t.Errorf("exit %d, %+v, %q", code, report, stderr)
	}
	const known = "../../simulations/hunt/testdata/impatient-clients.yaml"
	if code, stdout, _ := rhumb(t, "drill", "fuzz", "--again", known); code != exitFailed || !strings.Contains(stdout, "1 violated converged") {
		t.Errorf("exit %d with %q of a drill that fails", code, stdout)
	}
	for _, wrong := range []string{"--for -1s", "--for 0", "--drills -1", "--except clam", "--again absent.yaml", "now"} {
		if code, _, _ := rhumb(t, strings.Fields("drill fuzz --seed 51 "+wrong)...); code != exitUsage {
			t.Errorf("%s: exit %d", wrong, code)
		}
	}
}
