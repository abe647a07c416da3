// Package handover passes a gateway's sockets from one process to the next, so that no connection is refused.
//
// Under systemd, the sockets outlive a crash (store.go), and a watchdog ends a frozen process (systemd.go).
//
// rhumb serve can also replace its own process, without cutting a stream or losing a count.
// The old process (restart.go) starts the executable with its listening sockets and its lock on the state directory, and
// directs the new one (successor.go):
//
//  1. It waits until the new process has found the backends, and sends it the hashes of the prompts that they have cached.
//  2. It closes the usage and limits files, and the new process opens them. Each file has one writer at any time.
//  3. The new process reads the keys again. From now on, a reload in either process also reloads the other.
//  4. The new process starts to accept, systemd is told of it, and the old one stops accepting.
//  5. The old process finishes its requests (retire.go). Meanwhile it sends their records, and both exchange counts and hashes.
//
// If a step before the last fails, the old process ends the new one and goes on as before.
package handover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/process/overlap"
)

// The calls on a link. The processes may be of different releases, so their meanings must not change.
const (
	callVersion = "version"
	callUpdate  = "update"
	callAcquire = "acquire"
	callAccept  = "accept"
	callGoodbye = "goodbye" // after the last record
	callReload  = "reload"  // in both directions
	callStop    = "stop"    // from the new process
)

// replyTimeout is how long the other process may take for a call after the handover.
const replyTimeout = 8 * time.Second

// phase is a stage in the life of a process.
type phase uint8

const (
	serving   phase = iota
	starting        // the previous process still serves
	replacing       // it has started the next one
	replaced
)

// Host is the daemon in a process.
type Host struct {
	Gateway overlap.Gateway
	Log     *slog.Logger
	Version string
	// Reload reads the keys and routes again.
	Reload func(context.Context) error
	// Announce records in the state directory how commands reach this process.
	Announce func()
	// CloseAdmin closes the admin API. Stop starts a graceful shutdown, and Kill cuts off all requests.
	CloseAdmin, Stop, Kill func()
}

// Process is this process's part in restarts. Create it with [New] or [NewFirst].
type Process struct {
	executable string
	host       Host
	previous   *link         // nil unless a restart has started this process
	turn       chan struct{} // closed when it may accept connections
	main       chan struct{} // closed when systemd takes it for the service's main process
	finished   chan struct{} // closed after its last request
	systemd    notifier
	adminConns atomic.Int64

	hasAllRecords atomic.Bool // the previous process has said goodbye
	becomingMain  sync.Once

	restarting sync.Mutex     // held during Restart
	retiring   errgroup.Group // runs once it is replaced

	mu        sync.Mutex
	phase     phase
	other     *link // to the process that shares reloads, or nil
	inherited map[string]*os.File
	listeners map[string]*listener
	lock      *os.File // on the state directory, or nil
}

// NewFirst returns a process that does not take over from a running one.
func NewFirst() *Process {
	p := &Process{
		executable: executable(), listeners: map[string]*listener{},
		turn: make(chan struct{}), main: make(chan struct{}), finished: make(chan struct{}),
	}
	close(p.turn)
	close(p.main)
	return p
}

// New takes what a previous process has passed on, if there is one. The caller must call Close.
func New() (*Process, error) {
	p := NewFirst()
	p.inherited = inheritFiles()
	file := p.takeInherited(linkName)
	if file == nil {
		return p, nil
	}
	conn, err := toConn(file)
	if err != nil {
		return nil, fmt.Errorf("connect to the previous process: %w; unset $%s", err, filesVariable)
	}
	p.previous, p.turn, p.main = newLink(conn, os.Getppid()), make(chan struct{}), make(chan struct{})
	p.phase, p.other, p.lock = starting, p.previous, p.takeInherited(lockName)
	return p, nil
}

// IsSuccessor reports whether a restart has started this process.
func (p *Process) IsSuccessor() bool { return p.previous != nil }

// IsReplaced reports whether another process has taken over from this one.
func (p *Process) IsReplaced() bool {
	current, _ := p.state()
	return current == replaced
}

// SetLock gives p the lock on the state directory, to pass on or close.
func (p *Process) SetLock(lock *os.File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lock != nil {
		_ = p.lock.Close() // the lock holds while any process has it open
	}
	p.lock = lock
}

// HasLock reports whether p has the lock on the state directory, alone or not.
func (p *Process) HasLock() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lock != nil
}

// OwnsState reports whether p is the process that commands should find in the state directory.
func (p *Process) OwnsState() bool {
	current, _ := p.state()
	return current == serving && p.HasLock()
}

func (p *Process) state() (current phase, other *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.phase, p.other
}

func (p *Process) enter(next phase, other *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.phase, p.other = next, other
}

// Start reports to the previous process, if there is one. Call it once the ports are bound. ctx ends when the host's
// shutdown begins.
func (p *Process) Start(ctx context.Context, host Host) {
	p.host = host
	closeAll(p.inherited) // the sockets of addresses that are no longer configured
	if p.previous != nil {
		p.succeed(ctx)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// ReloadOther makes the gateway's other process, if there is one, read the keys and routes again.
func (p *Process) ReloadOther(ctx context.Context) error {
	_, other := p.state()
	if other == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	if err := other.call(ctx, callReload, nil, nil); err != nil && !errors.Is(err, errGone) {
		return fmt.Errorf("process %d, which also serves requests since a restart: %w", other.pid, err)
	}
	return nil
}

// Finish waits until the records of both processes have reached the one that writes them. Call it after the last request.
func (p *Process) Finish() error {
	p.restarting.Lock()
	defer p.restarting.Unlock()
	close(p.finished)
	if current, next := p.state(); current == replaced {
		giveUp := time.AfterFunc(startTimeout, next.close)
		defer giveUp.Stop()
		return p.retiring.Wait()
	}
	return p.awaitPrevious()
}

// Close releases what p holds. A previous process gets failure, if any, as the reason why this one could not start.
func (p *Process) Close(failure error) {
	if p.previous != nil {
		if failure != nil {
			p.previous.send(message{Error: failure.Error()})
		}
		p.previous.close()
	}
	for _, l := range p.listeners {
		_ = l.Close()
	}
	p.SetLock(nil)
}
