// Package journal keeps on disk what a director's plans were made from, and the decisions whose
// IDs it has told, so that each can be made again: a decision is a function of a plan and a
// client, and a plan one of its inputs.
package journal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
)

// Plan is what a plan was made from.
type Plan struct {
	Made time.Time
	// Table is the hash of what came of it.
	Table uint64
	// In are the inputs. Their Latency is made of what was measured, by [Plan.Again].
	In      director.Inputs
	Trips   []regions.Trip
	Reaches []regions.Reach
}

// Again makes the plan again. It fails if something else comes of it, as by another version of
// the program.
func (p *Plan) Again() (*director.Table, error) {
	m := latency.Estimates(p.In.Cells, latency.Places(p.In.Snapshot), p.Trips)
	m.Reached(p.Reaches)
	p.In.Latency = m
	t, _ := director.Plan(p.In, p.Made)
	if t.Hash != p.Table {
		return t, fmt.Errorf("replay of plan %016x produced %016x; it may have been recorded by another version", p.Table, t.Hash)
	}
	return t, nil
}

// Decision is one that was told to somebody by its ID.
type Decision struct {
	ID     string
	At     time.Time
	Table  uint64            // of the plan
	Host   string            // whose rules it went by; empty if none
	Model  regions.ModelName // [regions.Apex] if none was asked for
	Client regions.Client
	Region regions.ID
}

const (
	// writeEvery is how much of the journal a crash can take, and how long a decision waits.
	writeEvery = time.Second
	// maxPending bounds what waits to be written: a second of a busy redirector.
	maxPending = 10_000
	// maxPlans is the same of plans, of which there are ten a second at most, while a disk hangs.
	maxPlans = 100
)

// Journal is written by one process. Its methods are safe for concurrent use.
type Journal struct {
	log    *slog.Logger
	failed func()

	mu        sync.Mutex // of what waits; nobody who decides waits for a disk
	plans     []Plan
	decisions []Decision
	last      uint64 // table of the plan that was taken last

	disk   sync.Mutex // of the files; taken before mu
	ring   *ring
	broken bool // the disk refuses
}

// Open continues a journal of so many bytes at most, or begins it. failed is called for each
// write that fails, and for each decision that is left out.
func Open(path string, most int64, log *slog.Logger, failed func()) (*Journal, error) {
	r, err := openRing(path, most)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	return &Journal{ring: r, log: log, failed: failed}, nil
}

// Planned takes a plan, unless it is as the one before: then whatever is decided is the same.
func (j *Journal) Planned(p Plan) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if p.Table == j.last || len(j.plans) >= maxPlans {
		return
	}
	j.last = p.Table
	j.plans = append(j.plans, p)
}

// Told takes a decision.
func (j *Journal) Told(d Decision) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.decisions) >= maxPending {
		j.failed()
		return
	}
	j.decisions = append(j.decisions, d)
}

// Run writes what comes, until ctx is done, and then the rest.
func (j *Journal) Run(ctx context.Context) error {
	tick := time.NewTicker(writeEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		j.disk.Lock()
		j.writeLocked()
		j.disk.Unlock()
	}
	j.disk.Lock()
	defer j.disk.Unlock()
	return j.ring.close()
}

// writeLocked writes what waits. A disk that refuses takes the memory, not the director.
func (j *Journal) writeLocked() {
	j.mu.Lock()
	plans, decisions := j.plans, j.decisions
	j.plans, j.decisions = nil, nil
	j.mu.Unlock()
	var errs []error
	for i := range plans {
		errs = append(errs, j.ring.plan(&plans[i]))
	}
	if len(decisions) > 0 {
		errs = append(errs, j.ring.decisions(decisions))
	}
	err := errors.Join(errs...)
	if err != nil {
		j.failed()
	}
	if broken := err != nil; broken != j.broken {
		j.broken = broken
		j.log.Warn("decision journal write status changed", "broken", broken, "error", err)
	}
}

// ErrNone says that the journal does not reach back to what is asked for, or never had it.
var ErrNone = errors.New("not found in the journal")

// Find gives a decision by its ID, and the plan that it was made by.
func (j *Journal) Find(id string) (Decision, Plan, error) {
	r, err := j.read()
	if err != nil {
		return Decision{}, Plan{}, err
	}
	defer r.close()
	d, err := r.decision(id)
	if err != nil {
		return d, Plan{}, err
	}
	p, err := r.plan(func(e entry) bool { return e.key == d.Table })
	return d, p, err
}

// At gives the plan that was in force at a time.
func (j *Journal) At(t time.Time) (Plan, error) {
	r, err := j.read()
	if err != nil {
		return Plan{}, err
	}
	defer r.close()
	return r.plan(func(e entry) bool { return !e.at.After(t) })
}

// read writes what waits, and opens the files before they can change places.
func (j *Journal) read() (*reader, error) {
	j.disk.Lock()
	defer j.disk.Unlock()
	j.writeLocked()
	return openReader(j.ring.path)
}
