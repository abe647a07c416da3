package tritontest

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/openai"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// process is one run of a pod, from Start until its last socket is closed.
type process struct {
	log  *slog.Logger
	core *executor.Server
	rpc  *rpc.Server

	wg     sync.WaitGroup     // tracks the server goroutines
	cancel context.CancelFunc // cancels the process's lifetime context
	killed chan struct{}      // closed when the process is killed

	listeners listeners // disabled listeners are nil
	servers   []*http.Server
	chat      *http.Server // serves the OpenAI frontend
}

type listeners [ports]*socket.Listener

// all returns the enabled listeners, starting with the HTTP API.
func (l listeners) all() []*socket.Listener {
	return slices.DeleteFunc(l[:], func(ln *socket.Listener) bool { return ln == nil })
}

// newProcess takes ownership of the listeners. Nothing runs until start is called.
func newProcess(pod *Pod, ls listeners) *process {
	p := &process{log: pod.log, killed: make(chan struct{}), listeners: ls}
	p.core = executor.New(executor.Options{
		Models: pod.opts.Models, Explicit: pod.opts.Explicit, MetricsInterval: pod.opts.MetricsInterval,
		Faults: pod.Faults, Ledger: pod.ledger, Logger: pod.log,
	})
	return p
}

// lifetimeKey is the request context key for the process's lifetime context, which is used for
// work that continues after the client disconnects.
type lifetimeKey struct{}

func lifetimeOf(ctx context.Context) context.Context {
	lifetime, _ := ctx.Value(lifetimeKey{}).(context.Context)
	return lifetime
}

// server returns a server limited to HTTP/1.1, like libevhtp and uvicorn.
func (p *process) server(lifetime context.Context, h http.Handler) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	srv := &http.Server{
		Handler:   http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.gated(h, w, r) }),
		Protocols: protocols,
		ErrorLog:  slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context {
			return context.WithValue(lifetime, lifetimeKey{}, lifetime)
		},
	}
	socket.Serve(srv)
	return srv
}

// start starts the servers and begins loading the models.
func (p *process) start() {
	lifetime, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	if ln := p.listeners[apiPort]; ln != nil {
		p.serve(p.server(lifetime, http.HandlerFunc(p.serveAPI)), ln)
	}
	if ln := p.listeners[metricsPort]; ln != nil {
		p.serve(p.server(lifetime, http.HandlerFunc(p.serveMetrics)), ln)
	}
	if ln := p.listeners[openaiPort]; ln != nil {
		p.chat = p.server(lifetime, openai.New(lifetime, p.core, p.metricsText))
		p.chat.IdleTimeout = openai.KeepAlive
		p.serve(p.chat, ln)
	}
	if ln := p.listeners[grpcPort]; ln != nil {
		p.rpc = rpc.New(lifetime, p.core)
		p.wg.Go(func() { p.logListenerExit(ln, p.rpc.Serve(ln)) })
	}
	p.core.Start(lifetime)
}

func (p *process) serve(srv *http.Server, ln *socket.Listener) {
	p.servers = append(p.servers, srv)
	p.wg.Go(func() { p.logListenerExit(ln, srv.Serve(ln)) })
}

// logListenerExit logs that a server stopped, unless the process was killed.
func (p *process) logListenerExit(ln *socket.Listener, err error) {
	select {
	case <-p.killed:
	default:
		p.log.Info("listener stopped accepting connections", "addr", ln.Addr().String(), "error", err)
	}
}

// gated blocks a request while the pod hangs, then serves it. Like libevhtp, it omits the Date
// header.
func (p *process) gated(h http.Handler, w http.ResponseWriter, r *http.Request) {
	if !p.core.Pass(r.Context()) {
		panic(http.ErrAbortHandler)
	}
	w.Header()["Date"] = nil
	h.ServeHTTP(w, r)
}

// drain shuts down the frontends in order, within a shared timeout, then marks the core as
// exiting. It returns the number of connections and RPCs that were still open.
func (p *process) drain(ctx context.Context, timeout time.Duration) int {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var chat sync.WaitGroup
	var chatErr error
	if p.chat != nil {
		chat.Go(func() { chatErr = p.chat.Shutdown(ctx) })
	}
	api := p.listeners[apiPort]
	if api != nil {
		select {
		case <-api.Refuse():
		case <-ctx.Done():
		case <-p.killed:
			cancel() // the pod crashed during the drain
		}
	}
	chat.Wait()
	left := 0
	if api != nil {
		left = len(api.Conns())
		for _, c := range api.Conns() {
			c.Cut(false)
		}
	}
	if p.rpc != nil {
		p.rpc.Drain(ctx)
		left += p.rpc.Streams()
	}
	if chatErr != nil { // after a complete shutdown, the listener may still list connections that have ended
		left += len(p.listeners[openaiPort].Conns())
	}
	p.core.Exit()
	select {
	case <-p.killed:
		return 0
	default:
		return left
	}
}

// kill closes every socket, the API's first, and waits for all goroutines.
func (p *process) kill(reset bool) {
	close(p.killed)
	for _, ln := range p.listeners.all() {
		ln.Silence(reset) // block all writes first, so a freed slot cannot start another response
	}
	for _, ln := range p.listeners.all() {
		ln.Kill(reset)
	}
	p.cancel()
	if p.rpc != nil {
		p.rpc.Stop()
	}
	for _, ln := range p.listeners.all() {
		ln.Wait()
	}
	p.core.Wait()
	p.wg.Wait()
	for _, srv := range p.servers {
		_ = srv.Close() // all connections are already closed; this only frees the server
	}
}
