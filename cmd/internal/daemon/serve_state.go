package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// This file decides when rhumb serve has the state directory.

const (
	// askTimeout is how long the process that has the directory may take to say whether it is stopping.
	askTimeout = 5 * time.Second
	// retryInterval is the time between attempts to take what that process leaves.
	retryInterval = 50 * time.Millisecond
)

// claim takes the state directory, or the next turn if a draining process has it. Otherwise it notes why it has neither.
func (s *Server) claim(ctx context.Context) error {
	if s.process.IsSuccessor() {
		if !s.process.HasLock() {
			s.noState = errors.New("the running process has no state directory")
		}
		return nil
	}
	lock, err := s.opts.State.Lock()
	if errors.Is(err, home.ErrClaimed) {
		if isDraining(ctx, s.opts.State.Dir) {
			return s.joinLine()
		}
		lock, err = s.opts.State.Lock() // it may have exited meanwhile
	}
	if s.noState = err; err == nil {
		s.process.SetLock(lock)
	}
	return nil
}

// keepUsage gives o the files of the state directory, unless the operator has chosen others or none.
func (s *Server) keepUsage(cfg *config.Config, o *agent.Options) error {
	switch state := s.opts.State; {
	case s.noState == nil:
		if cfg.NeedsUsageFile() {
			o.Usage.File = state.Usage
		}
		o.StateFile = cmp.Or(cfg.Agent.StateFile, state.Limits)
	case !cfg.NeedsUsageFile():
	case errors.Is(s.noState, home.ErrClaimed):
		return fmt.Errorf("%w; add the backends to that gateway, or set $%s to another directory for a gateway with its own keys and bill", s.noState, home.Variable)
	default:
		return errNoUsage(s.noState, agentSetting)
	}
	return nil
}

// isDraining asks the gateway that has a state directory whether it is stopping.
func isDraining(ctx context.Context, dir string) bool {
	holder, _ := home.Recorded(home.Serve, dir)
	if holder.Admin == "" {
		return false
	}
	c, err := adminclient.New(adminclient.Options{Address: holder.Admin, Timeout: askTimeout})
	if err == nil {
		err = c.Get(ctx, "/healthz", new(any))
	}
	return adminclient.HasStatus(err, http.StatusServiceUnavailable)
}

// joinLine reserves the next turn, of which there is only one.
func (s *Server) joinLine() error {
	next := home.Gateway{Command: home.Serve + ".next", Dir: s.opts.State.Dir}
	lock, err := next.Lock()
	if errors.Is(err, home.ErrClaimed) {
		return fmt.Errorf("one rhumb serve is finishing its requests in %s, and another waits to take over; start this one when the first has exited", next.Dir)
	} else if err != nil {
		return err
	}
	s.nextLock.Store(lock)
	fmt.Fprintln(s.opts.Stderr, "The previous rhumb serve is still finishing its requests. Usage is kept in memory until it has exited.")
	return nil
}

func (s *Server) isInLine() bool { return s.nextLock.Load() != nil }

func (s *Server) leaveLine() {
	if lock := s.nextLock.Swap(nil); lock != nil {
		_ = lock.Close()
	}
}

// takeOver takes the state directory and the default admin address when the draining process, if any, has exited.
func (s *Server) takeOver(ctx context.Context, serveAdmin func(net.Listener)) error {
	if !s.isInLine() {
		return nil
	}
	defer s.leaveLine()
	lock, err := s.awaitLock(ctx)
	if err == nil {
		s.process.SetLock(lock)
		err = s.overlap.Acquire()
	}
	if err != nil {
		return fmt.Errorf("take over the state of the previous rhumb serve: %w", err)
	}
	for tries := 20; s.adminMoved && tries > 0 && wakeup.Sleep(ctx, retryInterval); tries-- {
		if l, err := s.process.ListenAdmin(hostnet.Listen)(ctx, "tcp", ServeAdmin); err == nil {
			serveAdmin(l)
			s.mu.Lock()
			s.adminAddr = ServeAdmin
			s.mu.Unlock()
			break
		}
	}
	s.announce()
	return nil
}

// awaitLock goes on waiting after ctx has ended, for as long as a drain may take, because the records would be lost.
func (s *Server) awaitLock(ctx context.Context) (*os.File, error) {
	var stopped time.Time
	for {
		lock, err := s.opts.State.Lock()
		switch {
		case !errors.Is(err, home.ErrClaimed):
			return lock, err
		case ctx.Err() == nil:
		case stopped.IsZero():
			stopped = time.Now()
			s.env.log.Warn("waiting for the previous process to exit, to record the usage of this one")
		case time.Since(stopped) > s.overlap.Activity().Limit+askTimeout:
			return nil, err
		}
		time.Sleep(retryInterval)
	}
}

// setRecord replaces what the gateway announces.
func (s *Server) setRecord(g home.Gateway) {
	s.mu.Lock()
	s.record = g
	s.mu.Unlock()
	s.announce()
}

// announce tells commands how to reach this process, if the state directory is its own.
func (s *Server) announce() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.record.Admin != "" {
		s.record.Admin = s.adminAddr
	}
	if s.process.OwnsState() {
		s.env.announce(s.record)
	}
}
