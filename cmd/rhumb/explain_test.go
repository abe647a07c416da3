package main

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestExplainSaysWhenClientsGoElsewhere: a region can have a little more than it is to have, and keep its
// clients. Then they don't go "from 20 requests there on", with 22 in the table above. While an operator has
// pinned them, or frozen the plan, there is no such number.
func TestExplainSaysWhenClientsGoElsewhere(t *testing.T) {
	for figures, want := range map[string]string{
		`"load": 19, "target": 20.4`: "; traffic starts to shift at 20 concurrent requests",
		`"load": 22, "target": 20.4`: "; traffic starts to shift if load rises further",
		`"load": 22`:                 "; load does not shift traffic",
	} {
		var e explanation
		told := `{"candidates": [{"region": "eu", "capacity": 24, ` + figures + `}, {"region": "us", "capacity": 24, "target": 20.4}]}`
		if err := json.Unmarshal([]byte(told), &e); err != nil {
			t.Fatal(err)
		}
		if got := e.String(); !strings.HasSuffix(got, "if eu is lost or drained, clients fail over to us"+want) {
			t.Errorf("with %s: %s", figures, got)
		}
	}
}
