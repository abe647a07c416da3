package tritontest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// ErrRunning is returned by Start for a pod that already listens.
var ErrRunning = errors.New("pod is running")

// ErrExitTimeout is returned by Shutdown when connections were still open at
// the end of the exit timeout (or of its context) and had to be cut.
var ErrExitTimeout = errors.New("exit timeout expired before all requests finished")

// Pod is a simulated Triton server. Calling Start after Crash, Close or Shutdown restarts it on
// the same addresses, reloading its models and resetting its Triton metrics. Injected faults,
// Stats and Requests persist across restarts. A Pod is safe for concurrent use.
type Pod struct {
	*executor.Faults // fault injection: Hang, Slow, NotReady, Zombie, ErrorRate, FailInBand, Exiting, Heal

	opts   Options
	log    *slog.Logger
	ledger *executor.Ledger

	lifecycleMu sync.Mutex              // serializes starting and stopping
	reserved    []*os.File              // hold the chosen ports until the Pod is collected; guarded by lifecycleMu
	proc        atomic.Pointer[process] // nil while stopped; changed under lifecycleMu
	mu          sync.Mutex              // guards addrs
	addrs       [ports]string           // configured addresses, replaced by the bound ones on the first Start
}

// port is one of a pod's listeners.
type port int

const (
	apiPort port = iota
	grpcPort
	openaiPort
	metricsPort
	ports
)

// New returns a pod that is not yet listening. Start reports invalid options.
func New(opts Options) *Pod {
	log := cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	log = log.With("component", "tritontest", "pod", opts.Name)
	p := &Pod{
		Faults: executor.NewFaults(log),
		opts:   opts,
		log:    log,
		addrs: [ports]string{
			apiPort: opts.Addr, grpcPort: opts.GRPCAddr, openaiPort: opts.OpenAIAddr, metricsPort: opts.MetricsAddr,
		},
	}
	if opts.Listen == nil {
		p.opts.Listen = p.listenReserved
	}
	names := make([]string, 0, len(opts.Models))
	for _, m := range opts.Models {
		names = append(names, m.Name)
	}
	p.ledger = executor.NewLedger(names, opts.LogSize)
	return p
}

// Run starts the pod and serves until ctx is canceled. It then calls Shutdown and returns once
// all goroutines have exited.
func (p *Pod) Run(ctx context.Context) error {
	if err := p.Start(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return p.Shutdown(context.WithoutCancel(ctx))
}

// Start opens the listeners and serves in the background; ctx applies only to opening them. A
// restarted pod reuses the addresses bound by the first Start.
func (p *Pod) Start(ctx context.Context) error {
	p.lifecycleMu.Lock()
	defer p.lifecycleMu.Unlock()
	if p.proc.Load() != nil {
		return fmt.Errorf("start pod %s: %w: call Crash, Close or Shutdown first", p.opts.Name, ErrRunning)
	}
	if err := p.opts.validate(); err != nil {
		return fmt.Errorf("start pod %s: %w", p.opts.Name, err)
	}
	ls, err := p.listen(ctx)
	if err != nil {
		return fmt.Errorf("start pod %s: %w", p.opts.Name, err)
	}
	proc := newProcess(p, ls)
	p.proc.Store(proc)
	proc.start()
	p.log.Info("pod started", "addr", p.Addr(), "grpc", p.GRPCAddr(), "openai", p.OpenAIAddr(), "metrics", p.MetricsAddr())
	return nil
}

// listen opens all listeners or none.
func (p *Pod) listen(ctx context.Context) (listeners, error) {
	var ls listeners
	names := [ports]string{"HTTP", "gRPC", "OpenAI", "metrics"}
	for which := range ports {
		addr := p.addrOf(which)
		if addr == "" && (which != apiPort || p.opts.OpenAIAddr != "") {
			continue
		}
		ln, err := p.opts.Listen(ctx, "tcp", addr)
		if err != nil {
			err = fmt.Errorf("listen for %s: %w", names[which], err)
			for _, open := range ls.all() {
				err = errors.Join(err, open.Close())
			}
			return listeners{}, err
		}
		ls[which] = socket.New(ln)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for which, ln := range ls {
		if ln != nil {
			p.addrs[which] = ln.Addr().String()
		}
	}
	return ls, nil
}

// listenReserved listens on address. If the kernel chooses the port, the port stays reserved while
// the pod is down, so that no other socket answers in its place or prevents its restart.
func (p *Pod) listenReserved(ctx context.Context, network, address string) (net.Listener, error) {
	address, holder := reserve(address)
	if holder != nil {
		p.reserved = append(p.reserved, holder)
	}
	return new(net.ListenConfig).Listen(ctx, network, address)
}

func (p *Pod) addrOf(which port) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addrs[which]
}

// Addr is the host:port of the HTTP frontend: as configured before the first
// Start, as bound after it.
func (p *Pod) Addr() string { return p.addrOf(apiPort) }

// GRPCAddr is the host:port of the gRPC frontend, empty if there is none.
func (p *Pod) GRPCAddr() string { return p.addrOf(grpcPort) }

// OpenAIAddr is the host:port of the OpenAI frontend, empty if there is none.
func (p *Pod) OpenAIAddr() string { return p.addrOf(openaiPort) }

// MetricsAddr is the host:port of the metrics server, empty if there is none.
func (p *Pod) MetricsAddr() string { return p.addrOf(metricsPort) }

// Running reports whether the pod is listening.
func (p *Pod) Running() bool { return p.proc.Load() != nil }

// stopProcess kills proc if it is still the pod's current process. It waits for the process's
// goroutines, so Stats are final afterwards.
func (p *Pod) stopProcess(proc *process, reset bool, why string) {
	p.lifecycleMu.Lock()
	defer p.lifecycleMu.Unlock()
	if proc == nil || !p.proc.CompareAndSwap(proc, nil) {
		return
	}
	proc.kill(reset)
	p.log.Info("pod stopped", "why", why, "addr", p.Addr())
}

// Crash simulates kill -9 or a lost node. It closes all listeners and connections immediately,
// resetting those that implement SetLinger, and leaves responses and chunked bodies
// unterminated. When it returns, Stats and Requests include every request that was in flight.
func (p *Pod) Crash() { p.stopProcess(p.proc.Load(), true, "crash") }

// Close stops the pod like Crash, but without TCP resets. It is meant for cleanup and does
// nothing on a stopped pod.
func (p *Pod) Close() { p.stopProcess(p.proc.Load(), false, "close") }

// Shutdown stops the pod in the same phases as Triton on SIGTERM.
//
// First, the HTTP frontend accepts and immediately closes new connections, while it fully serves
// existing ones, including new requests and readiness checks. The OpenAI frontend closes its
// port and finishes in-flight requests.
//
// Once no HTTP connection remains, not even an idle one, the gRPC frontend sends GOAWAY and
// rejects new requests on open streams.
//
// If Options.ExitTimeout expires or ctx is canceled, Shutdown closes the remaining connections
// and returns ErrExitTimeout. The metrics port closes last.
func (p *Pod) Shutdown(ctx context.Context) error {
	proc := p.proc.Load()
	if proc == nil {
		return nil
	}
	p.log.Info("pod draining", "exit_timeout", p.opts.ExitTimeout)
	left := proc.drain(ctx, p.opts.ExitTimeout)
	p.stopProcess(proc, false, "shutdown")
	if left > 0 {
		return fmt.Errorf("shut down pod %s: %w: %d connections forcibly closed", p.opts.Name, ErrExitTimeout, left)
	}
	return nil
}

// CutStreams closes every connection with an unfinished stream that has sent at least one byte,
// without terminating the body. Other RPCs on the same gRPC connection fail too. The pod keeps
// running. CutStreams returns the number of connections closed. A stream that was writing its
// last byte may still complete; Stats has the exact counts.
func (p *Pod) CutStreams() int {
	proc := p.proc.Load()
	if proc == nil {
		return 0
	}
	var begun []*socket.Conn // collect first: closing one frees a slot and starts another stream
	for _, ln := range proc.listeners.all() {
		for _, c := range ln.Conns() {
			if c.Streams() {
				begun = append(begun, c)
			}
		}
	}
	for _, c := range begun {
		c.Cut(false)
	}
	p.log.Info("streams aborted by fault injection", "cut_streams", len(begun))
	return len(begun)
}

// Stats returns a model's counters, or zero for an unknown model. Tokens of in-flight requests
// are excluded. An outcome is recorded after the last write, so a client may receive a full
// response just before Completed counts it. Over gRPC, bytes count as sent when passed to the
// HTTP/2 transport, just before they reach the socket.
func (p *Pod) Stats(model string) Stats { return p.ledger.Stats(model) }

// Requests returns the last Options.LogSize requests that ended, in the order
// in which they ended.
func (p *Pod) Requests() []Request { return p.ledger.Records() }
