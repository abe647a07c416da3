//go:build linux

package kube

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// testUsage replaces every agent and director under load, with the chart's default storage. The bill must grow by
// exactly what the clients received.
func testUsage(t *testing.T, monitor prometheus) {
	before := readBill(t)
	load := startSteadyLoad(t)
	run(t, strings.Replace(documented(t, "Upgrade")[0], "image.tag=NEW_VERSION", "agent.podAnnotations.step=usage,director.podAnnotations.step=usage", 1))
	awaitScript(t, 3*time.Minute, `for region; do
			pods=$(kubectl --context $region -n inference get pods --no-headers -o custom-columns=:metadata.name,:metadata.annotations.step)
			if grep '^rhumb-.*<none>' <<<"$pods"; then exit 1; fi
		done`, regions...)
	awaitDaemons(t, monitor)
	load.finish(t, regions...)
	var served int64
	for _, n := range load.served {
		served += int64(n)
	}
	after := readBill(t)
	requests, output := after.Requests-before.Requests, after.Output-before.Output
	if requests != served || output != served*steadyTokens {
		t.Errorf("the bill grew by %d requests and %d output tokens, want %d and %d", requests, output, served, served*steadyTokens)
	}
}

// readBill returns the fleet's usage. It fails the test if the report has a warning.
func readBill(t *testing.T) usage.Row {
	t.Helper()
	run(t, documented(t, "Renew and rotate")[0], awaitForward, "rhumb usage --since 1d --by model --strict -o json $admin > bill.json\n")
	var report usage.Report
	check(t, json.Unmarshal([]byte(sh(t, "cat bill.json")), &report))
	if len(report.Rows) != 1 {
		t.Fatalf("got %+v, want the usage of one model", report)
	}
	return report.Rows[0]
}
