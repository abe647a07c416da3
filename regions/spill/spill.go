// Package spill gives out places in other regions to requests that no pod of their own
// region can take: by the directors' newest rows, and where these are older than their
// lifetime by the same plan over what the agent itself knows of the other regions.
package spill

import (
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Options say whose spiller it is. All are required.
type Options struct {
	// Region is where the requests come from, and Agent who gives out the places, one of
	// the region's.
	Region regions.ID
	Agent  regions.AgentID
	// Snapshot is what the agent has heard of the regions. It must not block.
	Snapshot func() regions.Snapshot
	// Trips are the round trips between regions, as far as they are measured; nil is none.
	Trips func() []regions.Trip
}

// Spiller gives out places in other regions. It is safe for concurrent use; it has no
// clock and starts nothing.
//
// A row's budgets are the region's; each of its agents takes its part. They are cut from
// what is free in the other regions, where those sequences are at work that went there
// before: as many more than those may be there as the budget says.
type Spiller struct {
	opts Options

	mu       sync.Mutex
	rows     map[regions.ModelName]heardRow
	own      map[regions.ModelName]regions.SpillRow // of the agent's own plan
	failed   map[regions.ID]time.Time               // when a connection was lost
	full     map[target]time.Time                   // when there was no room
	standing map[target]*standing
	place    int // of this agent among the region's live ones, from 0
	agents   int // how many these are; 0 before they were counted
}

type heardRow struct {
	regions.SpillRow
	heard time.Time
}

type target struct {
	region regions.ID
	model  regions.ModelName
}

// New makes a spiller that has heard of nobody.
func New(o Options) *Spiller {
	return &Spiller{
		opts: o, rows: map[regions.ModelName]heardRow{}, failed: map[regions.ID]time.Time{},
		full: map[target]time.Time{}, standing: map[target]*standing{},
	}
}

// Heard takes a director's row. The directors' rows are cut from one mind, so
// the newest to arrive counts, whoever sent it.
func (s *Spiller) Heard(now time.Time, row regions.SpillRow) {
	if row.Source != s.opts.Region {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rows[row.Model] = heardRow{row, now}
	s.countLocked(now, row)
}

// countLocked counts what there is of this agent's where a new row sends requests.
func (s *Spiller) countLocked(now time.Time, row regions.SpillRow) {
	for _, t := range row.Targets {
		s.standingLocked(target{t.Region, row.Model}).count(now)
	}
}

// Spill takes a place for a request: in the first region of the row whose budget has
// room for one more sequence. A request that must leave has nowhere else to go, so
// that when all budgets are spent it goes where least is over, in proportion to the
// budget: a region that has no room says so before it begins. The rest of an answer goes
// only where the model is the same. Without a place it is nil and false.
func (s *Spiller) Spill(now time.Time, req regions.Request, must bool) (*Lease, bool) {
	same := s.sameAs(req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, req.Model)
	var least *regions.SpillTarget
	var over regions.MilliSlots // of least: what it would have in flight per thousand of budget
	for i := range row.Targets {
		t := &row.Targets[i]
		if !same(t.Region) || !allows(&req, t.Region) || s.failedLocked(t.Region, now) || s.fullLocked(target{t.Region, req.Model}, now) {
			continue
		}
		would := s.standingLocked(target{t.Region, req.Model}).would()
		budget := partOf(t.Budget, s.place+i, s.agents)
		if would <= budget {
			return s.claimLocked(now, t, req.Model), true
		}
		if share := would * 1000 / max(1, budget); least == nil || share < over {
			least, over = t, share
		}
	}
	if least == nil || !must {
		return nil, false
	}
	return s.claimLocked(now, least, req.Model), true
}

// allows reports whether a request may be sent to a region.
func allows(req *regions.Request, id regions.ID) bool {
	return !slices.Contains(req.Not, id) && (len(req.Only) == 0 || slices.Contains(req.Only, id))
}

// HasTarget reports whether the request may be sent to some reachable region, even if
// that region is full at the moment.
func (s *Spiller) HasTarget(now time.Time, req regions.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, req.Model)
	return slices.ContainsFunc(row.Targets, func(t regions.SpillTarget) bool {
		return allows(&req, t.Region) && !s.failedLocked(t.Region, now)
	})
}

// sameAs tells which regions can go on with an answer: those whose pods for the model all
// have the fingerprint of the one that has begun it, by their newest word.
func (s *Spiller) sameAs(req regions.Request) func(regions.ID) bool {
	if req.Same == (regions.Fingerprint{}) {
		return func(regions.ID) bool { return true }
	}
	reports := s.opts.Snapshot().Reports
	return func(id regions.ID) bool {
		return slices.ContainsFunc(reports, func(r regions.Report) bool {
			return r.Status.Region == id && slices.ContainsFunc(r.Status.Models, func(m regions.ModelStatus) bool {
				return m.Name == req.Model && m.Fingerprint == req.Same
			})
		})
	}
}

// Row is the row that a model's requests go by, if there is one.
func (s *Spiller) Row(now time.Time, m regions.ModelName) (regions.SpillRow, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rowLocked(now, m)
}

func (s *Spiller) rowLocked(now time.Time, m regions.ModelName) (regions.SpillRow, bool) {
	if row, ok := s.rows[m]; ok && now.Sub(row.heard) < row.Lifetime {
		return row.SpillRow, true
	}
	row, ok := s.own[m]
	return row, ok
}

// Knows reports that some region has the model, whether or not one can take a request
// now: directors send a row for every model of the fleet, with or without a region that
// can take it, and an old one still tells that the model exists.
func (s *Spiller) Knows(m regions.ModelName) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, heard := s.rows[m]
	_, own := s.own[m]
	return heard || own
}

// Out is what this agent has in other regions now, by model.
func (s *Spiller) Out() map[regions.ModelName]regions.MilliSlots {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := map[regions.ModelName]regions.MilliSlots{}
	for k, x := range s.standing {
		if x.inFlight > 0 {
			sum[k.model] += x.inFlight
		}
	}
	return sum
}
