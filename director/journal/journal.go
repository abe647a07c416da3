// Package journal records plan inputs and served decisions on disk for replay. A decision is a function of a plan
// and a client, and a plan is a function of its inputs.
package journal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Plan records the inputs of one plan.
type Plan struct {
	Made time.Time
	// Table is the hash of the resulting table.
	Table uint64
	// In holds the inputs. [Plan.Again] rebuilds In.Latency from Trips and Reaches.
	In      director.Inputs
	Trips   []core.Trip
	Reaches []core.Reach
}

// Again recomputes the routing table from the recorded inputs, and reports whether it is the one that was served. It may
// not be if another release recorded the plan.
func (p *Plan) Again() (t *director.Table, isSame bool) {
	m := latency.Estimates(p.In.Cells, latency.Places(p.In.Snapshot), p.Trips)
	m.Reached(p.Reaches)
	p.In.Latency = m
	t, _ = director.Plan(p.In, p.Made)
	return t, t.Hash == p.Table
}

// Decision records a decision whose ID was returned to a client.
type Decision struct {
	ID     string         `json:"ID"`
	At     time.Time      `json:"At"`
	Table  uint64         `json:"Table"` // table hash
	Host   string         `json:"Host"`  // the host whose rules applied, if any
	Model  core.ModelName `json:"Model"` // [core.Apex] if the request named no model
	Client core.Client    `json:"Client"`
	Region core.RegionID  `json:"Region"`
}

const (
	// writeEvery is the flush interval, and so the most that a crash can lose.
	writeEvery = time.Second
	// maxPending bounds buffered decisions to what a busy redirector makes in one second.
	maxPending = 10_000
	// maxPlans bounds the plans buffered while the disk hangs. At most ten arrive per second.
	maxPlans = 100
)

// Journal is safe for concurrent use, but only one process may write its files.
type Journal struct {
	path   string
	most   int64
	log    *slog.Logger
	failed func()

	mu        sync.Mutex // guards the fields below; never held during disk I/O
	plans     []Plan
	decisions []Decision
	last      uint64 // table hash of the last buffered plan
	broken    bool   // the last write failed

	disk userfile.Disk // runs all operations on ring
	ring *ring         // nil until the file is open
}

// New returns the journal at path, and limits its size to most bytes. The file is opened or created by the first
// write that succeeds, so a disk that is read-only, full or hung only loses entries. Damaged contents are moved to
// path.damaged-N. failed is called for each failed write and dropped entry.
func New(path string, most int64, log *slog.Logger, failed func()) *Journal {
	return &Journal{path: path, most: most, log: log, failed: failed}
}

// open opens the file unless it is open.
func (j *Journal) open() (err error) {
	if j.ring != nil {
		return nil
	}
	if j.ring, err = openRing(j.path, j.most, j.log); err != nil {
		return fmt.Errorf("open journal: %w", err)
	}
	return nil
}

// Planned queues a plan for writing, unless its table equals the previous one. If the buffer is full, it drops the
// oldest plan, because later decisions refer to the newest.
func (j *Journal) Planned(p Plan) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if p.Table == j.last {
		return
	}
	if len(j.plans) >= maxPlans {
		j.failed()
		j.plans = slices.Delete(j.plans, 0, 1)
	}
	j.last = p.Table
	j.plans = append(j.plans, p)
}

// Told queues a decision for writing, or drops it if the buffer is full.
func (j *Journal) Told(d Decision) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.decisions) >= maxPending {
		j.failed()
		return
	}
	j.decisions = append(j.decisions, d)
}

// Run flushes periodically until ctx is canceled, then flushes and closes the journal. It logs failures and always
// returns nil.
func (j *Journal) Run(ctx context.Context) error {
	for running := true; running; {
		running = wakeup.Rest(ctx, writeEvery)
		j.flush()
	}
	if err := j.disk.Do(j.close); err != nil {
		j.log.Warn("failed to close the decision journal", "file", j.path, "error", err)
	}
	return nil
}

func (j *Journal) close() error {
	if j.ring == nil {
		return nil
	}
	return j.ring.close()
}

// flush writes the buffers. It counts a failure, and logs when failures begin and end.
func (j *Journal) flush() {
	err := j.disk.Do(j.write)
	diagnostics.Wrote(j.log, "the decision journal", err)
	if err != nil {
		j.failed()
	}
	j.mu.Lock()
	wasBroken := j.broken
	j.broken = err != nil
	j.mu.Unlock()
	switch {
	case err != nil && !wasBroken:
		j.log.Warn("failed to write the decision journal; dropping entries until it can be written", "file", j.path, "error", err)
	case err == nil && wasBroken:
		j.log.Info("the decision journal can be written again", "file", j.path)
	}
}

// write empties the buffers into the file. On failure the entries are lost, except for the plan in force.
func (j *Journal) write() error {
	j.mu.Lock()
	plans, decisions := j.plans, j.decisions
	j.plans, j.decisions = nil, nil
	j.mu.Unlock()
	err := j.open()
	for i := 0; i < len(plans) && err == nil; i++ {
		err = j.ring.plan(&plans[i])
	}
	if err != nil {
		j.requeueNewest(plans)
		return err
	}
	if len(decisions) == 0 {
		return nil
	}
	return j.ring.decisions(decisions)
}

// requeueNewest buffers the last of plans again, so that decisions can be replayed as soon as writes succeed.
func (j *Journal) requeueNewest(plans []Plan) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(plans) > 0 {
		j.plans = slices.Insert(j.plans, 0, plans[len(plans)-1])
	}
}

// ErrNone means that an entry was never recorded or has been rotated out.
var ErrNone = errors.New("not found in the journal")

// Find returns the decision with the given ID, and its plan.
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

// At returns the plan that was in force at t.
func (j *Journal) At(t time.Time) (Plan, error) {
	r, err := j.read()
	if err != nil {
		return Plan{}, err
	}
	defer r.close()
	return r.plan(func(e entry) bool { return !e.at.After(t) })
}

// read flushes, then opens both files in one operation, so that rotation cannot intervene.
func (j *Journal) read() (*reader, error) {
	j.flush()
	return userfile.OnDisk(&j.disk, func() (*reader, error) { return openReader(j.path) })
}
