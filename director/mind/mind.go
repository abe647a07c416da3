// Package mind is what one director keeps in mind from one judgement to the next: which
// plan holds, what it rested on, and for whom it is asked. It judges and plans by package
// director when it is time; what is heard and found, and what time it is, it is told.
package mind

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/credit"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

const (
	// PlanEvery is how often the plan is made when nothing calls for it: load
	// moves in seconds, and cached answers in tens of them.
	PlanEvery = time.Second

	// JudgeEvery is how often the regions are judged: it adds at most a tenth of a
	// second to the time in which a lost region is noticed, and costs microseconds.
	JudgeEvery = 100 * time.Millisecond
)

// Change is what differs between a plan and the one before.
type Change struct {
	Table *director.Table
	// Inputs are what it was made from, and Measured what their latency was made from: with
	// them it can be made again.
	Inputs   director.Inputs
	Measured Measured
	// Urgent is set where the plan was made at once because something changed that
	// can't wait for the next: a verdict, who has pods for what, or an endpoint.
	Urgent bool
	// Verdicts are those that changed, with the state before (0 if new).
	Verdicts []VerdictChange
}

// VerdictChange is one region's change of verdict.
type VerdictChange struct {
	director.Verdict
	Before director.State
}

// Settings are what of the configuration a mind goes by.
type Settings struct {
	// Name is the director's.
	Name string
	// Cells are sorted by ID and hold at least the unknown cell.
	Cells []regions.Cell
	// TTL is how long answers may be kept.
	TTL time.Duration
	// Hold is for how long a region that was lost once is held.
	Hold time.Duration
	// Hosts are the zone's names that have rules of their own.
	Hosts []director.Host
}

// Mind judges and plans. Make it with [New]. Only [Mind.Decided] is safe for concurrent
// use; it starts nothing.
type Mind struct {
	set      Settings
	demand   *demand
	control  director.Control
	credit   *credit.Ledger            // how much of the regions' claims is believed
	needs    string                    // what the last plan rested on
	planned  time.Time                 // when it was begun
	made     bool                      // there is one
	sights   map[string]director.Sight // by other director
	matrix   *latency.Matrix           // nil for other cells than before
	renew    bool                      // by what is measured now
	places   []latency.Place
	measured Measured
	free     bool // a plan was made that was not frozen
	held     bool // a freeze keeps the distances of before it
}

// sightFor is for how long a sight holds: each director says its own with every plan, and
// after three that were missed it may be dead.
const sightFor = 3 * PlanEvery

// Measured is what the fleet has measured, which goes before what is estimated.
type Measured struct {
	// Trips are the round trips between regions, and Reaches those from cells to regions.
	Trips   []regions.Trip
	Reaches []regions.Reach
	// Arrivals are where the requests for a model come from, as the regions count them;
	// where there are few, decisions count, too.
	Arrivals map[regions.ModelName]map[regions.CellID]int64
	// Came are the same by region.
	Came map[regions.ModelName]map[regions.ID]int64
}

// New makes a mind that remembers what control says of the plans before its first one.
func New(s Settings, control director.Control) *Mind {
	m := &Mind{set: s, control: control, demand: newDemand(), credit: credit.New(nil), sights: map[string]director.Sight{}}
	m.demand.recall(control.Asked)
	return m
}

// Configure changes over to other settings. The next step plans with them.
func (m *Mind) Configure(s Settings) { m.set, m.matrix, m.needs = s, nil, "" }

// Measured takes over what is measured by now, which is not to be changed. The next plan goes by it, but for
// the distances while these are [Mind.Held].
func (m *Mind) Measured(x Measured) {
	if m.held {
		x.Trips, x.Reaches = m.measured.Trips, m.measured.Reaches
	}
	if !same(x.Trips, m.measured.Trips) || !same(x.Reaches, m.measured.Reaches) {
		m.renew = true
	}
	m.measured = x
}

// same is [slices.Equal], at once where it is the same slice: what is measured changes every few seconds, and is
// taken over at each step. Of a hundred regions that are 30,000 round trips, hundreds of times a second.
func same[T comparable](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}

// Held reports whether where clients are, and how far from regions, is to stay as it was: since an operator has
// frozen the plan. A mind that begins anew during that has nothing of before to go by, and follows what it finds.
func (m *Mind) Held() bool { return m.held }

// Control is what the last plan hands to the next one, and to one after a restart.
func (m *Mind) Control() director.Control { return m.control }

// Recall goes on from what an earlier process knew of the regions' work.
func (m *Mind) Recall(accounts []credit.Account) { m.credit = credit.New(accounts) }

// Accounts are what is known of the regions' work, for [Mind.Recall].
func (m *Mind) Accounts() []credit.Account { return m.credit.Accounts() }

// Heard takes what another director's last plan hands to its next one. All remember the
// same models, follow the same at the apex and freeze the same plan: those of the director
// whose plan the most have led to.
//
// A region that one has not lost of late the others don't hold either.
//
// Where requests come from is the sum of what all are asked: each is asked by those who are
// near it.
func (m *Mind) Heard(now time.Time, said director.Shared) {
	control, leads := m.control.Adopt(said)
	m.control = control
	if leads {
		m.demand.follow(said.Asked.Mix)
	}
	m.demand.others[said.By] = told{counts(said.Asked.Cells), now}
	m.sights[said.By] = director.Sight{Heard: now, Has: said.Steady}
}

// Decided counts decisions as demand. It may be called beside all else.
func (m *Mind) Decided(model regions.ModelName, cell regions.CellID, times int64) {
	m.demand.decided.add(model, cell, times)
}

// Demand is the demand as a plan at that time would take it. Time does not go back.
func (m *Mind) Demand(now time.Time) director.Demand {
	return m.demand.now(now, m.measured.Arrivals, m.set.Hosts)
}

// Step judges by what was heard of the regions, what probes found and what operators
// say, and plans if it is time or something decisive changed; else it reports that there
// is no change. It is to be called every [JudgeEvery], and when any of it is news.
func (m *Mind) Step(now time.Time, snapshot regions.Snapshot, probes []director.Probe, overrides []override.Override) (Change, bool) {
	orders := override.Stand(overrides, now)
	frozen := orders.Frozen() != nil
	m.held = frozen && m.free
	in := m.inputs(snapshot, probes)
	in.Overrides, in.Others = overrides, m.others(now)
	in.Verdicts = director.Judge(in, now)
	needs := decisive(in, orders.Holds)
	if needs == m.needs && now.Sub(m.planned) < PlanEvery && m.made {
		return Change{}, false
	}
	urgent := needs != m.needs
	// Noted before it is made: one that fails is not tried again at each step.
	m.needs, m.planned = needs, now
	in.Snapshot = m.credit.Take(in.Snapshot, now)
	m.demand.arrived(in.Snapshot)
	in.Demand = m.Demand(now)
	in.Demand.Came = m.measured.Came
	table, control := director.Plan(in, now)
	control.By, control.Asked = m.set.Name, m.demand.memory()
	change := Change{Table: table, Inputs: in, Measured: m.measured, Urgent: urgent, Verdicts: changes(m.control, control)}
	m.control, m.made, m.free = control, true, m.free || !frozen
	return change, true
}

// others are what the other directors have said of late, in the order of their names.
func (m *Mind) others(now time.Time) []director.Sight {
	maps.DeleteFunc(m.sights, func(_ string, s director.Sight) bool { return now.Sub(s.Heard) > sightFor })
	var out []director.Sight
	for _, by := range slices.Sorted(maps.Keys(m.sights)) {
		out = append(out, m.sights[by])
	}
	return out
}

// Distances are what a plan for the regions of a snapshot would go by now.
func (m *Mind) Distances(snapshot regions.Snapshot) *latency.Matrix {
	places := latency.Places(snapshot)
	if m.matrix == nil || !slices.Equal(places, m.places) {
		m.matrix, m.places, m.renew = latency.Estimates(m.set.Cells, places, nil), places, true
	}
	if m.renew {
		m.matrix, m.renew = m.matrix.Renewed(m.measured.Trips), false
		m.matrix.Reached(m.measured.Reaches)
	}
	return m.matrix
}

func (m *Mind) inputs(snapshot regions.Snapshot, probes []director.Probe) director.Inputs {
	return director.Inputs{
		Snapshot: snapshot, Probes: probes, Cells: m.set.Cells,
		Latency: m.Distances(snapshot), Control: m.control, TTL: m.set.TTL, Hold: m.set.Hold, Hosts: m.set.Hosts,
	}
}

// decisive sums up what can't wait for the next plan: verdicts with their
// confidence, operators' words, who has pods for what, and endpoints. Load is not in it.
func decisive(in director.Inputs, orders []override.Override) string {
	var b strings.Builder
	for _, o := range orders {
		fmt.Fprintln(&b, o)
	}
	for i, r := range in.Snapshot.Regions() {
		b.WriteString(string(r.ID) + " " + strconv.Itoa(int(in.Verdicts[i].State)) + " " + strconv.Itoa(int(in.Verdicts[i].Confidence)) + " ")
		for _, e := range r.Endpoints {
			b.WriteString(e.URL())
		}
		for _, m := range r.Models {
			b.WriteString(string(m.Name))
			if m.Pods.Taking() > 0 {
				b.WriteByte('+')
			}
			b.WriteByte(';')
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func changes(before, after director.Control) []VerdictChange {
	was := map[regions.ID]director.State{}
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
