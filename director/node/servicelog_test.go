package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestServiceChangesAreLoggedOnce(t *testing.T) {
	table := func(s director.Supply) *director.Table {
		return &director.Table{
			Regions:  []director.Place{{ID: "eu-west"}},
			Services: map[core.ModelName]*director.Service{"llama": {Supply: []director.Supply{s}}},
		}
	}
	before := table(director.Supply{})
	for _, step := range []struct {
		supply director.Supply
		want   string
	}{
		{director.Supply{Failing: core.Whole}, `level=WARN msg="model is failing in a region" region=eu-west model=llama`},
		{director.Supply{Failing: core.Whole}, ""},
		{director.Supply{Failing: 900}, "stopped failing"},
		{director.Supply{Slowdown: 300_000}, "slowdown=300ms"},
		{director.Supply{Slowdown: 400_000}, ""},
		{director.Supply{}, "stopped being slow"},
	} {
		var log strings.Builder
		after := table(step.supply)
		logServiceChanges(slog.New(slog.NewTextHandler(&log, nil)), before, after)
		if got := log.String(); !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("at %+v the log has %q, want %q", step.supply, got, step.want)
		}
		before = after
	}
}
