package handover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/overlap"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// startTimeout is how long a new process has to become ready.
	startTimeout = 30 * time.Second
	// backendsWait is how long it has to find all backends of the old one. Its configuration may list fewer.
	backendsWait = 10 * time.Second
	// pollInterval is how often a process checks a condition that it waits for.
	pollInterval = 20 * time.Millisecond

	// Timeout is longer than any call of [Process.Restart].
	Timeout = 2 * startTimeout
)

// Result describes a restart.
type Result struct {
	Old Identity `json:"old"`
	New Identity `json:"new"`
	// Requests is the number of requests that the old process still has to finish.
	Requests int      `json:"requests"`
	Warnings []string `json:"warnings,omitempty"`
}

// Identity names a process.
type Identity struct {
	PID     int    `json:"pid"`
	Version string `json:"version"`
}

// checkParent returns an error if whatever has started a process would take its exit for the end of the gateway.
func checkParent(pid int, supervised, detach bool) error {
	switch {
	case pid == 1:
		return errors.New("the gateway is process 1, so its container would end with it; replace the container instead")
	case supervised, detach:
		return nil
	default:
		return errors.New("the process ID would change, and whatever started the gateway cannot be told; " +
			"under systemd set Type=notify, and for a terminal or a script pass --detach")
	}
}

// Restart replaces this process. It returns once the new one serves. After an error, this one serves as before. ctx ends
// when the host's shutdown begins.
func (p *Process) Restart(ctx context.Context, detach bool) (*Result, error) {
	if err := checkParent(os.Getpid(), isSupervised(), detach); err != nil {
		return nil, err
	}
	if !p.restarting.TryLock() {
		return nil, errors.New("another restart or a shutdown is in progress")
	}
	defer p.restarting.Unlock()
	switch current, _ := p.state(); {
	case current != serving:
		return nil, errors.New("another restart has just replaced this process")
	case p.previous != nil && !p.previous.endsWithin(2*quietTime):
		return nil, fmt.Errorf("process %d is still finishing its requests since the last restart; wait, or cut them off with kill -9 %[1]d", p.previous.pid)
	case ctx.Err() != nil:
		return nil, errors.New("the gateway is stopping")
	}
	cmd, next, err := p.spawn(detach)
	if err != nil {
		return nil, fmt.Errorf("start the new process: %w", err)
	}
	next.start(func(call string, _ []byte) (any, error) { return nil, p.answerNext(ctx, call) })
	result, err := p.handOver(ctx, next)
	if err != nil {
		return nil, p.takeBack(cmd, next, err)
	}
	// The new process is never waited for, so that a service manager gets its exit status.
	p.retire(ctx, next)
	result.Requests = p.host.Gateway.Activity().Requests
	return result, nil
}

// handOver makes the next process serve beside this one.
func (p *Process) handOver(ctx context.Context, next *link) (*Result, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("it was not ready within %v", startTimeout))
	defer cancel()
	result := &Result{Old: Identity{os.Getpid(), p.host.Version}, New: Identity{PID: next.pid}}
	err := next.call(ctx, callVersion, nil, &result.New.Version)
	if err != nil {
		return nil, err
	}
	result.Warnings, err = p.awaitBackends(ctx, next)
	if err != nil {
		return nil, err
	}
	if err := p.sendCaches(ctx, next); err != nil {
		return nil, err
	}
	p.enter(replacing, next)
	if err := p.host.Gateway.Release(); err != nil {
		return nil, fmt.Errorf("it cannot have the state: %w", err)
	}
	for _, call := range []string{callAcquire, callReload} {
		if err := next.call(ctx, call, nil, nil); err != nil {
			return nil, err
		}
	}
	if _, err := p.exchange(ctx, next, p.host.Gateway.Report(true)); err != nil {
		return nil, err
	}
	if err := next.call(ctx, callAccept, nil, nil); err != nil {
		return nil, err
	}
	if err := p.passOn(strconv.Itoa(next.pid)); err != nil {
		return nil, fmt.Errorf("systemd cannot be told of it: %w", err)
	}
	return result, nil
}

// exchange sends an update with this process's load, and merges the reply.
func (p *Process) exchange(ctx context.Context, next *link, ours overlap.Update) (theirs overlap.Update, err error) {
	ours.Loads = p.host.Gateway.Activity().Loads
	if err := next.call(ctx, callUpdate, ours, &theirs); err != nil {
		return theirs, err
	}
	p.host.Gateway.Merge(&theirs)
	return theirs, nil
}

// awaitBackends waits until the next process can serve what this one does. It returns warnings of what that lacks.
func (p *Process) awaitBackends(ctx context.Context, next *link) (warnings []string, err error) {
	for began := time.Now(); ; wakeup.Sleep(ctx, pollInterval) {
		ours := p.host.Gateway.Report(false)
		theirs, err := p.exchange(ctx, next, ours)
		if err != nil {
			return nil, err
		}
		switch lacking := lackingBackends(ours.Serving, theirs.Serving); {
		case len(lacking) == 0:
			return nil, nil
		case time.Since(began) < backendsWait:
		case len(theirs.Serving) == 0:
			return nil, errors.New("it has found no backend that is ready; check the backends in its configuration")
		default:
			return lacking, nil
		}
	}
}

// sendCaches tells the next process where recent prompts were sent. That process must have found the backends.
func (p *Process) sendCaches(ctx context.Context, next *link) error {
	for part := range p.host.Gateway.CacheSnapshot() {
		u := p.host.Gateway.Report(false)
		u.CachePart = part
		if _, err := p.exchange(ctx, next, u); err != nil {
			return err
		}
	}
	return nil
}

func lackingBackends(old, next map[core.ModelName]int) (lacking []string) {
	for _, model := range slices.Sorted(maps.Keys(old)) {
		if next[model] < old[model] {
			lacking = append(lacking, fmt.Sprintf("the ready backends of %q have gone from %d to %d", model, old[model], next[model]))
		}
	}
	return lacking
}

// takeBack ends a new process that has failed, and returns the error for the operator.
func (p *Process) takeBack(cmd *exec.Cmd, next *link, cause error) error {
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	next.close()
	if cause == errGone { //nolint:errorlint // a wrapped one has the reason
		cause = fmt.Errorf("it ended with %v; see the gateway's log", cmd.ProcessState)
	}
	err := fmt.Errorf("the old process goes on serving; the new one, %s, has not taken over because %w", p.executable, cause)
	if current, _ := p.state(); current == replacing {
		err = errors.Join(err, p.host.Gateway.Acquire())
		p.enter(serving, nil)
		p.host.Announce()
	}
	p.host.Log.Error("restart failed", "error", err)
	return err
}

func (p *Process) answerNext(ctx context.Context, call string) error {
	switch call {
	case callReload:
		if err := p.host.Reload(ctx); ctx.Err() == nil { // a process that is stopping takes no requests
			return err
		}
	case callStop:
		p.host.Stop()
	default:
		return fmt.Errorf("unknown call %q", call)
	}
	return nil
}
