package main

import (
	"encoding/json"
	"testing"
)

// TestDrillRunAsJSON: programs can read it, since nothing else is written there.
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
