// Package executor implements the parts of a simulated Triton server that its frontends share: the
// model repository, a scheduler with slots and a queue, a backend with simulated latency and
// deterministic output, fault injection, and request accounting.
package executor

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// The name and version reported in server metadata.
const (
	ServerName    = "triton"
	ServerVersion = "2.73.0"
)

// Extensions lists the protocol extensions that Triton advertises.
var Extensions = []string{
	"classification", "sequence", "model_repository", "model_repository(unload_dependents)", "schedule_policy", "model_configuration",
	"system_shared_memory", "cuda_shared_memory", "binary_tensor_data", "parameters", "statistics", "trace", "logging",
}

// Options configures a Server. Faults and Ledger outlive it.
type Options struct {
	Models          []Model
	Explicit        bool          // allow load and unload requests
	MetricsInterval time.Duration // minimum interval between GPU samples
	Faults          *Faults
	Ledger          *Ledger
	Logger          *slog.Logger
}

// Server is Triton's core for one run of a pod. It is safe for concurrent use.
type Server struct {
	faults   *Faults
	ledger   *Ledger
	log      *slog.Logger
	repo     *repository
	gpu      gpuGauge
	interval time.Duration
	exiting  atomic.Bool
	wg       sync.WaitGroup // model loads in progress
}

// New returns a server whose models are not loaded yet.
func New(opts Options) *Server {
	return &Server{faults: opts.Faults, ledger: opts.Ledger, log: opts.Logger, repo: newRepository(opts), interval: opts.MetricsInterval}
}

// Wait returns when no model is loading any more.
func (s *Server) Wait() { s.wg.Wait() }

// Exit puts the core in the exiting state.
func (s *Server) Exit() { s.exiting.Store(true) }

// Exiting reports whether the core is exiting.
func (s *Server) Exiting() bool { return s.exiting.Load() || s.faults.isExiting() }

// Serving returns an error if the core is exiting. Triton checks this before most calls.
func (s *Server) Serving() *Error {
	if s.Exiting() {
		return Unavailable("Server not ready")
	}
	return nil
}

// ModelReady returns nil if the model version is loaded and its backend reports healthy.
func (s *Server) ModelReady(name, version string) *Error {
	e, err := s.Lookup(name, version)
	if err != nil {
		return err
	}
	if err := s.Serving(); err != nil {
		return err
	}
	if s.faults.isNotReady(e.model.Name) {
		return Invalid("Model version not ready")
	}
	return nil
}

// Load loads a model and blocks until it is READY or lifetime is canceled.
func (s *Server) Load(lifetime context.Context, model string) *Error {
	if err := s.repo.controllable(); err != nil {
		return err
	}
	done := s.startLoading(lifetime, model)
	if done == nil {
		return Internal("failed to load '%s', failed to poll from model repository", model)
	}
	select {
	case <-done:
	case <-lifetime.Done():
	}
	return nil
}

// Begin records the start of a request in the ledger.
func (s *Server) Begin(frontend string, m Model, q Request, stream bool) *Job {
	return s.ledger.Begin(frontend, m, q, stream)
}

// Pause sleeps for d multiplied by the [Faults.Slow] factor, then blocks while the pod hangs.
func (s *Server) Pause(ctx context.Context, d time.Duration) error {
	if d > 0 {
		wakeup.Sleep(ctx, d*time.Duration(s.faults.slowness()))
	}
	if ctx.Err() != nil || !s.faults.waitWhileHung(ctx) {
		return ctx.Err()
	}
	return nil
}

// Pass blocks while the pod hangs. It returns false if ctx is canceled first.
func (s *Server) Pass(ctx context.Context) bool { return s.faults.waitWhileHung(ctx) }

// GPU returns GPU utilization: the fraction of the last complete interval in which any sequence
// ran.
func (s *Server) GPU() float64 { return s.gpu.read(time.Now(), s.interval) }
