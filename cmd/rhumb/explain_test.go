package main

import (
	"encoding/json"
	"strings"
	"testing"
)

// The overflow threshold is omitted if the load already exceeds it, and for pinned clients or a
// frozen plan.
func TestExplainOverflowThreshold(t *testing.T) {
	for fields, want := range map[string]string{
		`"load": 19, "target": 20.4`: "; traffic starts to shift at 20 concurrent requests",
		`"load": 22, "target": 20.4`: "; traffic starts to shift if load rises further",
		`"load": 22`:                 "; load does not move these clients",
	} {
		var e explanation
		response := `{"candidates": [{"region": "eu", "capacity": 24, ` + fields + `}, {"region": "us", "capacity": 24, "target": 20.4}]}`
		if err := json.Unmarshal([]byte(response), &e); err != nil {
			t.Fatal(err)
		}
		if got := e.String(); !strings.HasSuffix(got, "if eu is lost or drained, clients fail over to us"+want) {
			t.Errorf("with %s: %s", fields, got)
		}
	}
}

func TestExplainShowsTheTerms(t *testing.T) {
	var e explanation
	response := `{"candidates": [{"region": "eu", "state": "ready", "rtt_ms": 12, "rtt_by": "map", "wait_ms": 3, "ttft_ms": 900, "slowdown_ms": 750},
		{"region": "us", "state": "ready", "rtt_ms": 80, "rtt_by": "map", "failing": 1}]}`
	if err := json.Unmarshal([]byte(response), &e); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(e.String()), " ")
	for _, want := range []string{"WAIT TTFT SLOWER BY", "eu ready 12 ms map 3 ms 900 ms 750 ms", "us failing 80 ms map 0 ms - -"} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in %q", want, got)
		}
	}
}
