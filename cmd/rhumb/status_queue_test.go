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

func TestStatusSaysWhereCapacityIsUnproven(t *testing.T) {
	all := regionList{{ID: "eu", Models: []adminapi.Model{{Name: "set", Slots: 16}, {Name: "guessed", Slots: 16, Proven: new(3.0)}}}}
	got := formatRegions(all, nil)
	if !strings.Contains(got, "unproven in eu: guessed has shown 3 of 16 slots\n") || !strings.Contains(got, "agent.models[].slots") {
		t.Errorf("got %q", got)
	}
}
