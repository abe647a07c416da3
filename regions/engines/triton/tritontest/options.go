package tritontest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// Aliases for the types of package executor.
type (
	// Model describes one model of a pod and how fast it is.
	Model = executor.Model
	// Stats counts the requests of one model.
	Stats = executor.Stats
	// Request describes a finished request.
	Request = executor.Record
	// End is the outcome of a request.
	End = executor.End
	// Zombie is the failure mode of a dead backend that still reports ready.
	Zombie = executor.Zombie
)

// Backend types and backend states.
const (
	VLLM    = executor.VLLM
	TRTLLM  = executor.TRTLLM
	Alive   = executor.Alive
	Hanging = executor.Hanging
	Failing = executor.Failing
)

// Request outcomes. See [executor.End].
const (
	Completed   = executor.Completed
	Failed      = executor.Failed
	Rejected    = executor.Rejected
	Canceled    = executor.Canceled
	Undelivered = executor.Undelivered
	Cut         = executor.Cut
)

// DefaultModel returns a small vLLM model.
func DefaultModel(name string) Model { return executor.DefaultModel(name) }

// Tokens returns the first n tokens that any pod generates for the named model and prompt,
// assuming the default Checkpoint and no StopEvery. Their concatenation is the output text.
func Tokens(model, prompt string, n int) []string { return executor.Tokens(model, prompt, n) }

// Options configures a Pod. Start from DefaultOptions.
type Options struct {
	// Name is for logs only.
	Name string
	// Addr is the host:port of the HTTP frontend. In any address, port 0 selects a free port. If
	// Addr is empty and OpenAIAddr is not, the pod has no KServe HTTP port, like a stock OpenAI
	// frontend.
	Addr string
	// GRPCAddr, OpenAIAddr and MetricsAddr are the addresses of the gRPC frontend, the OpenAI
	// frontend and the metrics server. An empty address disables that listener.
	GRPCAddr, OpenAIAddr, MetricsAddr string
	// Models lists the models in the repository.
	Models []Model
	// Explicit allows load and unload requests, like --model-control-mode=explicit.
	Explicit bool
	// ExitTimeout is how long Pod.Shutdown waits for open connections, like
	// --exit-timeout-secs.
	ExitTimeout time.Duration
	// MetricsInterval is the minimum interval between GPU samples (--metrics-interval-ms).
	MetricsInterval time.Duration
	// LogSize is the number of finished requests kept for Pod.Requests.
	LogSize int
	// Listen opens the listeners on every Start; nil uses package net. Crash resets connections
	// that implement SetLinger and closes the others. Closing a connection must unblock its
	// reads and writes.
	Listen func(ctx context.Context, network, address string) (net.Listener, error)
	// Logger receives state changes at Info; nil is silent.
	Logger *slog.Logger
}

// DefaultOptions returns Triton's defaults on free loopback ports, in explicit
// mode and without models.
func DefaultOptions() Options {
	return Options{
		Name:            "triton",
		Addr:            "127.0.0.1:0",
		GRPCAddr:        "127.0.0.1:0",
		OpenAIAddr:      "127.0.0.1:0",
		MetricsAddr:     "127.0.0.1:0",
		Explicit:        true,
		ExitTimeout:     30 * time.Second, // Triton's default
		MetricsInterval: 2 * time.Second,  // Triton's default
		LogSize:         1024,             // enough for a burst in a drill; about 200 KB
	}
}

// validate returns an error for the first invalid option.
func (o Options) validate() error {
	seen := make(map[string]bool)
	for i, m := range o.Models {
		if err := m.Validate(); err != nil {
			return fmt.Errorf("models[%d] %q: %w", i, m.Name, err)
		}
		if seen[m.Name] {
			return fmt.Errorf("models[%d] %q: duplicate model name; names must be unique", i, m.Name)
		}
		seen[m.Name] = true
	}
	if o.ExitTimeout < 0 || o.MetricsInterval < 0 || o.LogSize < 0 {
		return errors.New("exit timeout, metrics interval and log size must not be negative")
	}
	return nil
}
