package main

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

func TestVersionsNameMembersOnlyIfTheyDiffer(t *testing.T) {
	current := diagnostics.Report{Version: "1.0"}
	members := []diagnostics.Member{{Name: "ns1", Report: current}, {Name: "eu/a", Report: current}, {Name: "us/a", Down: true}}
	if got := formatVersions(members); got != "version 1.0\n" {
		t.Errorf("got %q", got)
	}
	members[2].Down = false
	if got := formatVersions(members); got != "version 1.0 on ns1, eu/a\nversion unknown (not received yet) on us/a\n" {
		t.Errorf("got %q", got)
	}
}
