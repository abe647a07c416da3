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
		`"load": 22`:                 "; load does not shift traffic",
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
