package fleetusage

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestAgentsWithoutAPressureReportAreNamed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, _ := fakeFleet(map[string]any{"eu/a": backends.List{Pressure: []overload.Report{{Region: "forged"}}}, "us/lost": nil, "us/hung": hangs{}})
		got := c.Backends(t.Context(), usage.Filter{Limit: 1, Minutes: 1})
		if len(got.Pressure) != 1 || got.Pressure[0].Region != "eu" {
			t.Errorf("got %+v, want one report from eu", got.Pressure)
		}
		if len(got.Unreported) != 2 || !strings.Contains(got.Unreported[0], "us/hung") || !strings.Contains(got.Unreported[1], "us/lost") {
			t.Errorf("got %q, want both agents of us", got.Unreported)
		}
	})
}
