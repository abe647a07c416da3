package main

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestStatusShowsRemedyForOverload(t *testing.T) {
	got := formatFindings([]adminapi.Finding{{Kind: "overloaded", Severity: adminapi.Warning, Detail: "The queue.\nThe remedy."}}, nil)
	if !strings.Contains(got, "\n  The remedy.\n") {
		t.Errorf("got %q", got)
	}
}
