// Package controller implements a director's controller. It keeps the planner state and observed demand between health
// evaluations, and decides when to replan. The caller supplies all inputs, including the time.
package controller

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/capacitycap"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// PlanEvery is the regular planning interval. Planning more often would gain little, since load changes over
	// seconds and cached answers expire over tens of seconds.
	PlanEvery = time.Second

	// JudgeEvery is the interval between health evaluations, so it can delay the detection of a failure by this
	// much. An evaluation takes microseconds.
	JudgeEvery = 100 * time.Millisecond
)

// Change describes a new plan.
type Change struct {
	Table *director.Table
	// Inputs and Measured are sufficient to replay the plan.
	Inputs   director.Inputs
	Measured Measured
	// Urgent is set if a change of health, overrides, model availability or endpoints triggered the plan.
	Urgent bool
	// Verdicts lists the health state changes. Before is Unknown for a new region.
	Verdicts []VerdictChange
}

// VerdictChange is one region's change of health state.
type VerdictChange struct {
	director.Verdict
	Before director.State
}

// Settings configures a [Controller].
type Settings struct {
	// Name is the director's name.
	Name string
	// Cells are sorted by ID and hold at least the unknown cell.
	Cells []core.Cell
	// TTL is the maximum TTL of answers.
	TTL time.Duration
	// Hold is the hold-down time: how long a region takes only overflow traffic after it recovers from its first
	// outage.
	Hold time.Duration
	// Hosts are the zone's names that have routing rules.
	Hosts []director.Host
}

// Controller is the controller: it evaluates health and computes plans. Create it with [New]. It starts no goroutines,
// and only [Controller.Decided] is safe for concurrent use.
type Controller struct {
	set             Settings
	demand          *demand
	control         director.Control
	rehomer         director.Rehomer
	capacityCaps    *capacitycap.Ledger // caps reported capacity
	lastKey         string              // replanKey of the last plan
	planned         time.Time           // start of the last planning attempt
	hasPlan         bool
	peerViews       map[string]director.Sight // by director name
	matrix          *latency.Matrix           // nil after reconfiguration
	matrixStale     bool
	places          []latency.Place
	measured        Measured
	plannedUnfrozen bool                // at least one plan was computed outside a freeze
	held            bool                // an operator has frozen the plan, so RTTs keep their earlier values
	surveyed        *clientstats.Result // the statistics from which moves were derived
	moves           []geo.Move
}

// peerViewTTL is how long a peer director's health view is used. A peer that misses three plans may be dead.
const peerViewTTL = 3 * PlanEvery

// Measured holds the fleet's measurements, which take precedence over estimates.
type Measured struct {
	// Trips are region-to-region RTTs, and Reaches are cell-to-region RTTs.
	Trips   []core.Trip
	Reaches []core.Reach
	// Arrivals are the agents' request counts by model and cell.
	Arrivals map[core.ModelName]map[core.CellID]int64
	// Came holds the same counts as Arrivals, by model and by the region that received the requests.
	Came map[core.ModelName]map[core.RegionID]int64
	// Uses is [clientstats.Result.Uses].
	Uses map[core.ModelName]map[core.CellID]int64
}

// New returns a controller that resumes from the given planner state.
func New(s Settings, control director.Control) *Controller {
	m := &Controller{set: s, control: control, demand: newDemand(), capacityCaps: capacitycap.New(nil), peerViews: map[string]director.Sight{}}
	m.demand.restore(control.Asked)
	return m
}

// Configure replaces the settings and makes the next step replan.
func (m *Controller) Configure(s Settings) { m.set, m.matrix, m.lastKey = s, nil, "" }

// Measured sets the measurements for the next plan. RTTs are ignored while [Controller.Held] is true. The caller must
// not modify x afterwards.
func (m *Controller) Measured(x Measured) {
	if m.held {
		x.Trips, x.Reaches = m.measured.Trips, m.measured.Reaches
	}
	if !same(x.Trips, m.measured.Trips) || !same(x.Reaches, m.measured.Reaches) {
		m.matrixStale = true
	}
	m.measured = x
}

// same is [slices.Equal] with an identity fast path. With a hundred regions, 30,000 mostly unchanged RTTs are
// compared hundreds of times a second.
func same[T comparable](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}

// Control returns the current planner state.
func (m *Controller) Control() director.Control { return m.control }

// Recall restores the persisted accounts, which cap each region's reported capacity according to the work it has done;
// see package capacitycap.
func (m *Controller) Recall(accounts []capacitycap.Account) {
	m.capacityCaps = capacitycap.New(accounts)
}

// Accounts returns each region's work history and capacity cap, to be persisted and passed to [Controller.Recall].
func (m *Controller) Accounts() []capacitycap.Account { return m.capacityCaps.Accounts() }

// Heard merges a peer director's planner state (see [director.Control.Adopt]) and records its health view and
// query counts.
func (m *Controller) Heard(now time.Time, state director.Shared) {
	control, leads := m.control.Adopt(state)
	m.control = control
	if leads {
		m.demand.setMix(state.Asked.Mix)
	}
	m.demand.others[state.By] = peerCounts{counts(state.Asked.Cells), now}
	m.peerViews[state.By] = director.Sight{Heard: now, Has: state.Steady}
}

// Decided counts routing decisions as demand. It is safe for concurrent use.
func (m *Controller) Decided(model core.ModelName, cell core.CellID, times int64) {
	m.demand.decided.add(model, cell, times)
}

// Demand returns the demand estimate at now. Passing an earlier time does not undo decay.
func (m *Controller) Demand(now time.Time) director.Demand {
	return m.demand.estimate(now, m.measured.Arrivals, m.set.Hosts)
}

// Step evaluates health and replans if a plan is due or an urgent input changed. It reports whether it planned.
// Call it every [JudgeEvery] and whenever an input changes.
func (m *Controller) Step(now time.Time, snapshot core.Snapshot, probes []director.Probe, overrides []override.Override) (Change, bool) {
	orders := override.Stand(overrides, now)
	frozen := orders.Frozen() != nil
	m.held = frozen && m.plannedUnfrozen
	in := m.inputs(snapshot, probes)
	in.Overrides, in.Others = overrides, m.recentPeerViews(now)
	in.Verdicts = director.Judge(in, now)
	key := replanKey(in, orders.Holds)
	if key == m.lastKey && now.Sub(m.planned) < PlanEvery && m.hasPlan {
		return Change{}, false
	}
	urgent := key != m.lastKey
	// Record the attempt first, so a plan that panics is not retried on every step.
	m.lastKey, m.planned = key, now
	in.Snapshot = m.capacityCaps.Take(in.Snapshot, now)
	m.demand.countArrivals(in.Snapshot)
	in.Demand = m.Demand(now)
	in.Demand.Came = m.measured.Came
	in.Demand.Uses = m.measured.Uses
	table, control := director.Plan(in, now)
	m.rehomer.Observe(table)
	control.By, control.Asked = m.set.Name, m.demand.snapshot()
	change := Change{Table: table, Inputs: in, Measured: m.measured, Urgent: urgent, Verdicts: changes(m.control, control)}
	m.control, m.hasPlan, m.plannedUnfrozen = control, true, m.plannedUnfrozen || !frozen
	return change, true
}

// recentPeerViews drops expired views and returns the rest, sorted by director name.
func (m *Controller) recentPeerViews(now time.Time) []director.Sight {
	maps.DeleteFunc(m.peerViews, func(_ string, s director.Sight) bool { return now.Sub(s.Heard) > peerViewTTL })
	var out []director.Sight
	for _, by := range slices.Sorted(maps.Keys(m.peerViews)) {
		out = append(out, m.peerViews[by])
	}
	return out
}

// Distances returns the current RTT matrix for a snapshot's regions.
func (m *Controller) Distances(snapshot core.Snapshot) *latency.Matrix {
	places := latency.Places(snapshot)
	if m.matrix == nil || !slices.Equal(places, m.places) {
		m.matrix, m.places, m.matrixStale = latency.Estimates(m.set.Cells, places, nil), places, true
	}
	if m.matrixStale {
		m.matrix, m.matrixStale = m.matrix.Renewed(m.measured.Trips), false
		m.matrix.Reached(m.measured.Reaches)
	}
	return m.matrix
}

func (m *Controller) inputs(snapshot core.Snapshot, probes []director.Probe) director.Inputs {
	return director.Inputs{
		Snapshot: snapshot, Probes: probes, Cells: m.set.Cells,
		Latency: m.Distances(snapshot), Control: m.control, TTL: m.set.TTL, Hold: m.set.Hold, Hosts: m.set.Hosts,
	}
}

// replanKey encodes the inputs whose change requires an immediate plan: health, confidence, overrides, model
// availability and endpoints, but not load.
func replanKey(in director.Inputs, orders []override.Override) string {
	var b strings.Builder
	for _, o := range orders {
		fmt.Fprintln(&b, o)
	}
	for i, r := range in.Snapshot.Regions() {
		b.WriteString(string(r.ID) + " " + strconv.Itoa(int(in.Verdicts[i].State)) + " " + strconv.Itoa(int(in.Verdicts[i].Confidence)) + " ")
		b.WriteString(strconv.FormatBool(in.Verdicts[i].Expired))
		for _, e := range r.Endpoints {
			b.WriteString(e.URL())
			for _, a := range e.Addrs {
				b.Write(a.AsSlice())
			}
		}
		for _, m := range r.Models {
			b.WriteString(string(m.Name))
			if m.Pods.Taking() > 0 {
				b.WriteByte('+')
			}
			if m.Failing == core.Whole || m.Crashed {
				b.WriteByte('!')
			}
			b.WriteByte(';')
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func changes(before, after director.Control) []VerdictChange {
	was := map[core.RegionID]director.State{}
	for _, v := range before.Verdicts {
		was[v.Region] = v.State
	}
	var out []VerdictChange
	for _, v := range after.Verdicts {
		if was[v.Region] != v.State {
			out = append(out, VerdictChange{v, was[v.Region]})
		}
	}
	return out
}
