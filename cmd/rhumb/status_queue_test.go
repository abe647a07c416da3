package main

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestStatusShowsRemedies(t *testing.T) {
	for _, kind := range []string{"overloaded", "unlocated"} {
		got := formatFindings([]adminapi.Finding{{Kind: kind, Severity: adminapi.Warning, Detail: "The cause.\nThe remedy."}}, nil)
		if !strings.Contains(got, "\n  The remedy.\n") {
			t.Errorf("%s: got %q", kind, got)
		}
	}
}
