package core

import (
	"context"
	"sort"
	"strconv"
	"sync"
	"time"
)

// State is a model's state in the repository index. It is empty for a model
// that was never loaded.
type State string

// The states of a model.
const (
	StateNone      State = ""
	StateReady     State = "READY"
	StateLoading   State = "LOADING"
	StateUnloading State = "UNLOADING"
	StateUnloaded  State = "UNAVAILABLE" // the simulator's only reason for this state is "unloaded"
)

// repository holds the models of one server.
type repository struct {
	server   *Server
	explicit bool
	names    []string // sorted, since Triton lists models in that order

	mu     sync.Mutex // guards the entries
	models map[string]*entry
}

type entry struct {
	model  Model
	state  State
	engine *Engine       // from the latest load; nil if never loaded
	loaded chan struct{} // closed when the current load finishes
	took   time.Duration // duration of the latest load
}

func newRepository(server *Server, opts Options) *repository {
	r := &repository{server: server, explicit: opts.Explicit, models: make(map[string]*entry)}
	for _, m := range opts.Models {
		r.names = append(r.names, m.Name)
		r.models[m.Name] = &entry{model: m}
	}
	sort.Strings(r.names)
	return r
}

// loadAll starts loading every model that is not marked Unloaded.
func (r *repository) loadAll(lifetime context.Context) {
	for _, name := range r.names {
		if !r.models[name].model.Unloaded {
			r.load(lifetime, name)
		}
	}
}

// load starts loading a model unless it is loaded or loading. It returns a channel that is
// closed when the load finishes, or nil for an unknown model.
func (r *repository) load(lifetime context.Context, name string) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.models[name]
	if e == nil {
		return nil
	}
	if state := r.stateLocked(e); state == StateReady || state == StateLoading {
		return e.loaded
	}
	e.state, e.loaded, e.engine = StateLoading, make(chan struct{}), newEngine(r.server, e.model)
	begin, eng, done := time.Now(), e.engine, e.loaded
	if e.model.LoadDelay == 0 {
		r.finishLocked(e, eng, begin)
		close(done)
		return done
	}
	r.server.wg.Go(func() {
		defer close(done)
		if r.server.Pause(lifetime, e.model.LoadDelay) != nil {
			return // the process has ended
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.finishLocked(e, eng, begin)
	})
	return done
}

// finishLocked makes the model READY, if it was not unloaded meanwhile.
func (r *repository) finishLocked(e *entry, eng *Engine, begin time.Time) {
	if e.engine == eng && e.state == StateLoading {
		e.state, e.took = StateReady, time.Since(begin)
		r.server.log.Info("model ready", "model", e.model.Name, "took", e.took)
	}
}

// stateLocked returns the current state, completing an unload if no request remains.
func (r *repository) stateLocked(e *entry) State {
	if e.state == StateUnloading && e.engine.idle() {
		e.state = StateUnloaded
	}
	return e.state
}

// lookup returns the engine of a ready model version. Its errors match Triton's.
func (r *repository) lookup(name, version string) (*Engine, *Error) {
	number := -1
	if version != "" {
		n, err := strconv.Atoi(version)
		if err != nil {
			return nil, Invalid("failed to get model version from specified version string '%s' (details: stol), "+
				"version should be an integral value > 0", version)
		}
		number = n
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.models[name]
	switch {
	case e == nil || e.state == StateNone:
		return nil, NotFound("Request for unknown model: '%s' is not found", name)
	case number != -1 && number != e.model.Version:
		return nil, NotFound("Request for unknown model: '%s' version %d is not found", name, number)
	case r.stateLocked(e) == StateReady:
		return e.engine, nil
	case number == -1:
		return nil, NotFound("Request for unknown model: '%s' has no available versions", name)
	}
	return nil, Unavailable("Request for unknown model: '%s' version %d is not at ready state", name, number)
}

// ready implements --strict-readiness: every model that was ever loaded must be either READY and
// healthy, or unloaded.
func (r *repository) ready() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range r.names {
		e := r.models[name]
		switch r.stateLocked(e) {
		case StateNone, StateUnloaded:
		case StateReady:
			if r.server.faults.isNotReady(name) {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// Loaded describes a model that is loaded and ready.
type Loaded struct {
	Model  Model
	Engine *Engine
	Took   time.Duration // load duration
}

// loaded returns the ready models, sorted by name.
func (r *repository) loaded() []Loaded {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Loaded
	for _, name := range r.names {
		if e := r.models[name]; r.stateLocked(e) == StateReady {
			out = append(out, Loaded{e.model, e.engine, e.took})
		}
	}
	return out
}

// IndexRow is one model's entry in the repository index.
type IndexRow struct {
	Name    string
	Version int // 0 if it was never loaded
	State   State
	Reason  string
}

func (r *repository) index(readyOnly bool) []IndexRow {
	r.mu.Lock()
	defer r.mu.Unlock()
	var rows []IndexRow
	for _, name := range r.names {
		e := r.models[name]
		row := IndexRow{Name: name, State: r.stateLocked(e)}
		if readyOnly && row.State != StateReady {
			continue
		}
		if row.State != StateNone {
			row.Version = e.model.Version
		}
		if row.State == StateUnloaded {
			row.Reason = "unloaded"
		}
		rows = append(rows, row)
	}
	return rows
}

// unload makes the model reject new requests. In-flight requests finish.
func (r *repository) unload(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.models[name]; e != nil && e.state != StateNone {
		e.state = StateUnloading
		r.stateLocked(e)
		r.server.log.Info("model unloaded", "model", name)
	}
}

func (r *repository) controllable() *Error {
	if !r.explicit {
		return Unavailable("explicit model load / unload is not allowed if polling is enabled")
	}
	return nil
}
