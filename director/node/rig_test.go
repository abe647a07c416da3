package node

import (
	"log/slog"
	"net/netip"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)  // fleets in virtual time allocate quickly
	rhumbtest.MinParallel(4) // each new director waits seconds for its gossip to sync
	goleak.VerifyTestMain(gossiptest.Patient{M: m})
}

// waitLimit bounds waiting on a loaded machine.
const waitLimit = 20 * time.Second

// epoch is the start time of these tests.
var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// Test region locations.
var (
	virginia = core.Location{Lat: 38_940_000, Lon: -77_450_000}
	dublin   = core.Location{Lat: 53_350_000, Lon: -6_260_000}
	tokyo    = core.Location{Lat: 35_680_000, Lon: 139_690_000}
)

// rig is a planning loop in virtual time with test-controlled inputs.
type rig struct {
	*planLoop
	tb  testing.TB
	now time.Time

	mu      sync.Mutex // guards the fields below while the loop runs
	reports map[core.RegionID]core.Report
	probed  map[core.RegionID]director.Probe
	changes []controller.Change
	issued  []override.Override
	rosters roster.Library
}

func newRig(tb testing.TB, hosts ...director.Host) *rig {
	tb.Helper()
	earth, err := geo.Default()
	if err != nil {
		tb.Fatal(err)
	}
	set := &settings{geo: earth, correct: true, ttl: 20 * time.Second, hold: director.DefaultHold, route: []netip.Addr{netip.MustParseAddr("192.0.2.53")}, why: true, hosts: hosts}
	r := &rig{tb: tb, now: epoch, reports: map[core.RegionID]core.Report{}, probed: map[core.RegionID]director.Probe{}}
	r.planLoop = &planLoop{
		snapshot: func() core.Snapshot {
			r.mu.Lock()
			defer r.mu.Unlock()
			var all []core.Report
			for _, report := range r.reports {
				all = append(all, report)
			}
			return core.NewSnapshot(all)
		},
		followers: func() *roster.Index { return r.rosters.Index() },
		synced:    r.heardAny, complete: r.heardAny, overrides: func() []override.Override { return r.issued },
		measured: func() controller.Measured { return controller.Measured{} }, surveyed: func() *clientstats.Result { return nil },
		probes: func() []director.Probe {
			r.mu.Lock()
			defer r.mu.Unlock()
			var all []director.Probe
			for _, p := range r.probed {
				all = append(all, p)
			}
			return all
		},
		controller: controller.New(set.controllerSettings(), director.Control{}), set: set,
		log: slog.New(slog.DiscardHandler), metrics: newMetrics(prometheus.NewRegistry()),
		reason: func(v *director.Verdict) string { return v.Reason },
		labels: newLabels(hosts, nil), onPlan: func(c controller.Change) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.changes = append(r.changes, c)
		},
	}
	r.decided = r.controller.Decided
	return r
}

func (r *rig) heardAny() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.reports) > 0
}

// three returns three regions, with Asia's overloaded so that some countries are split.
func three(tb testing.TB, hosts ...director.Host) *rig {
	tb.Helper()
	return newRig(tb, hosts...).
		region("us-east", virginia, serves("llama", 24, 10), serves("mistral", 24, 0)).
		region("eu-west", dublin, serves("llama", 24, 10), serves("mistral", 24, 0)).
		region("ap-northeast", tokyo, serves("llama", 24, 10))
}

// serves is a pool of ready pods with 8 slots each and some load.
func serves(m core.ModelName, slots int, load uint32) core.ModelStatus {
	return core.ModelStatus{
		Name: m, Slots: core.Slots(slots), SlotsSource: core.SlotsConfigured,
		Pods: core.PodCounts{Ready: uint16(slots / 8)}, InFlight: min(load, uint32(slots)), Queued: load - min(load, uint32(slots)),
	}
}

// region adds a region with a fresh status at 192.0.2.N.
func (r *rig) region(id core.RegionID, at core.Location, models ...core.ModelStatus) *rig {
	addrs := []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(len(r.reports) + 1)}), netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: byte(len(r.reports) + 1)})}
	r.reports[id] = core.Report{Heard: r.now, Status: &core.Status{
		Agent: core.AgentID(id + "/a"), Region: id, Epoch: 1, Version: 1, Location: at, Models: models,
		Endpoints: []core.Endpoint{{Scheme: "https", Host: string(id) + ".example.com", Port: 443, Addrs: addrs}},
	}}
	return r
}

// publish publishes a changed status for a region.
func (r *rig) publish(id core.RegionID, change func(*core.Status)) {
	r.tb.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	old, ok := r.reports[id]
	if !ok {
		r.tb.Fatalf("no region %s", id)
	}
	s := *old.Status
	s.Models, s.Endpoints = slices.Clone(s.Models), slices.Clone(s.Endpoints)
	s.Version++
	if change != nil {
		change(&s)
	}
	r.reports[id] = core.Report{Status: &s, Heard: r.now}
}

// publishAll publishes a change for all regions.
func (r *rig) publishAll(change func(*core.Status)) {
	for id := range r.reports {
		r.publish(id, change)
	}
}

// probe sets a region's consecutive probe results.
func (r *rig) probe(id core.RegionID, failed, answered int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.probed[id] = director.Probe{Region: id, Failed: failed, Answered: answered, Ever: failed+answered > 0}
}

// after advances time and steps the loop.
func (r *rig) after(d time.Duration) {
	r.now = r.now.Add(d)
	r.step(r.now)
}

// answers returns an answerer that started at the epoch.
func (r *rig) answers() *answerer {
	if r.state.Load() == nil {
		r.step(r.now)
	}
	return &answerer{
		zone: canonical("Inference.test"), started: epoch, now: func() time.Time { return r.now },
		state: &r.state, texts: func(string) []string { return nil }, decided: r.controller.Decided, name: "ns1",
	}
}

// from is the client of an address.
func from(addr string) netip.Prefix {
	a := netip.MustParseAddr(addr)
	return netip.PrefixFrom(a, a.BitLen())
}
