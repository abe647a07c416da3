package node

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestRegionWithoutGossipIsProbed checks that probes keep a region in service and up to date after its gossip
// stops.
func TestRegionWithoutGossipIsProbed(t *testing.T) {
	t.Parallel()
	_, d, eu, _ := twoRegions(t)
	eu.Kill()
	since := time.Now()
	at := func() *director.Place { return d.Table().Place("eu-west") }
	rhumbtest.Eventually(t, waitLimit, func() bool {
		i := 0 // sorted by ID
		return d.Regions()[i].Heard.After(since.Add(director.StaleAfter)) && at().Verdict.State == director.Ready && at().Verdict.Confidence == core.Whole
	}, "probes keep the region ready after its gossip status would have expired")
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.adminRegions(allEntries)[0].Heard == "probe" }, "the admin API reports the source of the status")
	eu.publish(t, func(s *core.Status) { s.Models[0].InFlight = 17 })
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Regions()[0].Model("llama").InFlight == 17 }, "its load is known")
	eu.publish(t, func(s *core.Status) { s.Draining = true })
	rhumbtest.Eventually(t, waitLimit, func() bool { return at().Verdict.State == director.Draining }, "its drain is known")
}

// TestNewDirectorDistrustsRelayedStatus checks that a new director does not trust the recent relayed status of a
// dead region.
func TestNewDirectorDistrustsRelayedStatus(t *testing.T) {
	t.Parallel()
	m, _, eu, us := twoRegions(t)
	eu.Kill()
	eu.server.Close()
	o := m.options()
	o.Gossip = m.gossip("ns2", fleet.Request{Role: fleet.RoleDirector, Name: "ns2"})
	o.OnPlan = func(c controller.Change) {
		for _, p := range c.Table.Regions {
			if p.ID == "eu-west" && p.Verdict.State != director.Lost && p.Verdict.State != director.Unknown {
				t.Errorf("the dead region is %s: %s", p.Verdict.State, p.Verdict.Reason)
			}
		}
	}
	d := m.director(o)
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Ready() == nil && len(d.Table().Regions) == 2 }, "it answers, and knows of both regions")
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Table().Place("us-east").Verdict.State == director.Ready }, "it hears from the live region")
	res, _ := get(t, d.redirectURL()+"/v2/models/llama", "X-Forwarded-For", "87.32.0.1")
	if where := res.Header.Get("Location"); !strings.HasPrefix(where, us.endpoint.URL()) {
		t.Errorf("a client in Dublin is sent to %q, %s", where, res.Status)
	}
}
