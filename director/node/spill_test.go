package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// With two regions, each needs room for the whole load.
func TestFailoverFigures(t *testing.T) {
	t.Parallel()
	_, d, eu, us := twoRegions(t)
	eu.publish(t, func(s *core.Status) { s.Models = []core.ModelStatus{serves("llama", 1000, 1000)} })
	rhumbtest.Eventually(t, waitLimit, func() bool {
		us.mu.Lock()
		defer us.mu.Unlock()
		return len(us.rows) > 0 && us.rows[len(us.rows)-1].Failover > core.Slots(10)
	}, "the idle region is told to hold capacity for the busy one")
	rhumbtest.Eventually(t, waitLimit, func() bool {
		const series = "\n" + `rhumb_director_failover_shortfall_slots{model="llama"} `
		res, text := get(t, d.adminURL()+"/metrics")
		return res.StatusCode == http.StatusOK && strings.Contains(text, series) && !strings.Contains(text, series+"0\n")
	}, "the director reports that the load would not fit")
}
