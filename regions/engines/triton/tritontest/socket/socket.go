// Package socket provides the listeners of a simulated pod. A listener tracks its connections,
// can refuse new ones like a draining Triton or close or reset all at once, and records how much
// of each response was written.
package socket

import (
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// Listener tracks the connections that it accepted.
type Listener struct {
	net.Listener
	wg sync.WaitGroup // tracks the open connections

	mu      sync.Mutex // guards the fields below
	conns   map[*Conn]struct{}
	dead    bool
	refuses bool          // new connections are closed unread
	idle    chan struct{} // closed when refusing and no connection is left
}

// New wraps ln and takes ownership of it.
func New(ln net.Listener) *Listener {
	return &Listener{Listener: ln, conns: make(map[*Conn]struct{}), idle: make(chan struct{})}
}

// Accept returns the next connection to serve. After Refuse, it closes new connections without
// responding, like Triton's pre-accept hook. The client sees EOF, or a reset if it has already
// written.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &Conn{Conn: raw, ln: l, jobs: make(map[*executor.Job]struct{})}
		l.mu.Lock()
		refused := l.dead || l.refuses
		if !refused {
			l.conns[c] = struct{}{}
			l.wg.Add(1)
		}
		l.mu.Unlock()
		if !refused {
			return c, nil
		}
		_ = raw.Close() // nothing was written
	}
}

// Refuse makes the listener close new connections unread. The returned channel is closed once
// all existing connections have closed.
func (l *Listener) Refuse() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuses = true
	l.checkIdleLocked()
	return l.idle
}

func (l *Listener) checkIdleLocked() {
	if !l.refuses || len(l.conns) > 0 {
		return
	}
	select {
	case <-l.idle:
	default:
		close(l.idle)
	}
}

// Conns lists the open connections.
func (l *Listener) Conns() []*Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.conns))
}

// Silence makes further writes fail on all connections. If reset is true, closing them sends a
// TCP reset.
func (l *Listener) Silence(reset bool) {
	l.mu.Lock()
	l.dead = true
	l.mu.Unlock()
	for _, c := range l.Conns() {
		c.silence(reset)
	}
}

// Kill closes the listener and all connections, with TCP resets if reset is true.
func (l *Listener) Kill(reset bool) {
	l.Silence(reset)
	_ = l.Close() // may already be closed
	for _, c := range l.Conns() {
		c.Cut(reset)
	}
}

// Wait returns when no connection is left.
func (l *Listener) Wait() { l.wg.Wait() }

// Serve installs connection hooks on an HTTP/1.1 server that will serve a [Listener]. They
// record a request's outcome when its connection becomes idle or closes, and let handlers get
// the connection with [Of].
func Serve(srv *http.Server) {
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, key{}, c)
	}
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		switch tracked := c.(*Conn); state {
		case http.StateIdle:
			tracked.settle()
		case http.StateClosed:
			tracked.settle()
			tracked.untrack()
		}
	}
}

type key struct{}

// Of returns the connection of a request to a server configured by [Serve].
func Of(ctx context.Context) *Conn {
	c, _ := ctx.Value(key{}).(*Conn)
	return c
}
