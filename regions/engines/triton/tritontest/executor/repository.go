package executor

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

func newRepository(opts Options) *repository {
	r := &repository{explicit: opts.Explicit, models: make(map[string]*entry)}
	for _, m := range opts.Models {
		r.names = append(r.names, m.Name)
		r.models[m.Name] = &entry{model: m}
	}
	sort.Strings(r.names)
	return r
}

// Start begins loading every model that is not marked Unloaded. Canceling lifetime aborts the
// loads.
func (s *Server) Start(lifetime context.Context) {
	for _, name := range s.repo.names {
		if !s.repo.models[name].model.Unloaded {
			s.startLoading(lifetime, name)
		}
	}
}

// startLoading starts loading a model unless it is loaded or loading. It returns a channel that is
// closed when the load finishes, or nil for an unknown model.
func (s *Server) startLoading(lifetime context.Context, name string) <-chan struct{} {
	s.repo.mu.Lock()
	defer s.repo.mu.Unlock()
	e := s.repo.models[name]
	if e == nil {
		return nil
	}
	if state := e.stateLocked(); state == StateReady || state == StateLoading {
		return e.loaded
	}
	e.state, e.loaded, e.engine = StateLoading, make(chan struct{}), newEngine(s, e.model)
	begin, eng, done := time.Now(), e.engine, e.loaded
	if e.model.LoadDelay == 0 {
		s.finishLocked(e, eng, begin)
		close(done)
		return done
	}
	s.wg.Go(func() {
		defer close(done)
		if s.Pause(lifetime, e.model.LoadDelay) != nil {
			return // the process has ended
		}
		s.repo.mu.Lock()
		defer s.repo.mu.Unlock()
		s.finishLocked(e, eng, begin)
	})
	return done
}

// finishLocked makes the model READY, if it was not unloaded meanwhile.
func (s *Server) finishLocked(e *entry, eng *Engine, begin time.Time) {
	if e.engine == eng && e.state == StateLoading {
		e.state, e.took = StateReady, time.Since(begin)
		s.log.Info("model ready", "model", e.model.Name, "took", e.took)
	}
}

// stateLocked returns the current state, completing an unload if no request remains.
func (e *entry) stateLocked() State {
	if e.state == StateUnloading && e.engine.idle() {
		e.state = StateUnloaded
	}
	return e.state
}

// Lookup returns the engine of a ready model. An empty version matches any version. The errors match Triton's.
func (s *Server) Lookup(name, version string) (*Engine, *Error) {
	number := -1
	if version != "" {
		n, err := strconv.Atoi(version)
		if err != nil {
			return nil, Invalid("failed to get model version from specified version string '%s' (details: stol), "+
				"version should be an integral value > 0", version)
		}
		number = n
	}
	s.repo.mu.Lock()
	defer s.repo.mu.Unlock()
	e := s.repo.models[name]
	switch {
	case e == nil || e.state == StateNone:
		return nil, NotFound("Request for unknown model: '%s' is not found", name)
	case number != -1 && number != e.model.Version:
		return nil, NotFound("Request for unknown model: '%s' version %d is not found", name, number)
	case e.stateLocked() == StateReady:
		return e.engine, nil
	case number == -1:
		return nil, NotFound("Request for unknown model: '%s' has no available versions", name)
	}
	return nil, Unavailable("Request for unknown model: '%s' version %d is not at ready state", name, number)
}

// Ready reports server readiness under --strict-readiness: every model that was ever loaded must
// be either READY and healthy, or unloaded.
func (s *Server) Ready() bool {
	s.repo.mu.Lock()
	defer s.repo.mu.Unlock()
	for _, name := range s.repo.names {
		e := s.repo.models[name]
		switch e.stateLocked() {
		case StateNone, StateUnloaded:
		case StateReady:
			if s.faults.isNotReady(name) {
				return false
			}
		default:
			return false
		}
	}
	return !s.Exiting()
}

// Loaded describes a model that is loaded and ready.
type Loaded struct {
	Model  Model
	Engine *Engine
	Took   time.Duration // load duration
}

// Loaded returns the ready models, sorted by name.
func (s *Server) Loaded() []Loaded {
	s.repo.mu.Lock()
	defer s.repo.mu.Unlock()
	var out []Loaded
	for _, name := range s.repo.names {
		if e := s.repo.models[name]; e.stateLocked() == StateReady {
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

// Index returns the repository's models, sorted by name.
func (s *Server) Index(readyOnly bool) []IndexRow {
	s.repo.mu.Lock()
	defer s.repo.mu.Unlock()
	var rows []IndexRow
	for _, name := range s.repo.names {
		e := s.repo.models[name]
		row := IndexRow{Name: name, State: e.stateLocked()}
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

// Unload makes a model reject new requests. In-flight requests finish.
func (s *Server) Unload(model string) *Error {
	if err := s.repo.controllable(); err != nil {
		return err
	}
	s.repo.mu.Lock()
	defer s.repo.mu.Unlock()
	if e := s.repo.models[model]; e != nil && e.state != StateNone {
		e.state = StateUnloading
		e.stateLocked()
		s.log.Info("model unloaded", "model", model)
	}
	return nil
}

func (r *repository) controllable() *Error {
	if !r.explicit {
		return Unavailable("explicit model load / unload is not allowed if polling is enabled")
	}
	return nil
}
