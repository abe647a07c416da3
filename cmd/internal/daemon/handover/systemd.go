package handover

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// feedsPerLimit is how often the watchdog is fed within the unit's WatchdogSec.
	feedsPerLimit = 20
	// maxPatience is the longest silence for which a starved process asks.
	maxPatience = 5 * time.Minute

	// noWatchdog suspends the watchdog until a process feeds it again.
	noWatchdog = "WATCHDOG_USEC=0"
)

// isSupervised reports whether a service manager listens to this process.
func isSupervised() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// isForThisProcess reports whether a variable of systemd names this process, rather than one of its ancestors.
func isForThisProcess(variable string) bool { return os.Getenv(variable) == strconv.Itoa(os.Getpid()) }

// notifier sends messages to systemd; see sd_notify(3). systemd heeds only the main process, so any other sends nothing.
type notifier struct {
	mu   sync.Mutex
	send func(text string, file *os.File) error // nil unless this is the main process
	sock *os.File                               // stays open, because a busy gateway may run out of descriptors
}

// open makes this the main process, if systemd listens.
func (n *notifier) open() error {
	if !isSupervised() {
		return nil
	}
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	syscall.CloseOnExec(fd)
	to := &syscall.SockaddrUnix{Name: os.Getenv("NOTIFY_SOCKET")}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sock = os.NewFile(uintptr(fd), to.Name)
	n.send = func(text string, file *os.File) error {
		var rights []byte
		if file != nil {
			rights = syscall.UnixRights(int(file.Fd()))
		}
		return syscall.Sendmsg(fd, []byte(text), rights, to, 0)
	}
	return nil
}

// notify sends a message, with a file unless that is nil.
func (n *notifier) notify(text string, file *os.File) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.send == nil {
		return nil
	}
	return n.send(text, file)
}

// resign sends the last message of this process, and suspends the watchdog. After an error, it is still the main process.
func (n *notifier) resign(text string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.send == nil && isSupervised():
		return errors.New("this is not the service's main process")
	case n.send == nil:
		return nil
	}
	if err := n.send(text+noWatchdog, nil); err != nil {
		return err
	}
	n.send = nil
	_ = n.sock.Close()
	return nil
}

// Supervise tells systemd that the daemon has started, has it keep the gateway's sockets, and feeds its watchdog for as
// long as live returns nil. Call it once the ports are bound, and call end when the daemon has stopped. ctx ends when a
// graceful shutdown begins.
func (p *Process) Supervise(ctx context.Context, live func() error, log *slog.Logger) (end func()) {
	releaseStored(nil) // a gateway has taken its own
	for _, l := range p.keptListeners() {
		l.stopping = ctx.Done()
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	var feeder sync.WaitGroup
	feeder.Go(func() {
		select {
		case <-p.main:
		case <-running.Done():
			return
		}
		err := p.systemd.open()
		if err = errors.Join(err, p.storeSockets()); p.previous == nil {
			err = errors.Join(err, p.systemd.notify("READY=1", nil))
		}
		if err != nil {
			log.Warn("failed to tell systemd that the daemon has started", "error", err)
		}
		p.systemd.feed(running, p.watchdogLimit(), live)
	})
	return func() {
		stop()
		feeder.Wait()
		_ = p.systemd.resign("") // the process is about to exit
	}
}

// watchdogLimit returns the unit's WatchdogSec, or 0. A successor has the environment of the first process.
func (p *Process) watchdogLimit() time.Duration {
	if os.Getenv("WATCHDOG_PID") != "" && !isForThisProcess("WATCHDOG_PID") && p.previous == nil {
		return 0
	}
	micros, _ := strconv.ParseUint(os.Getenv("WATCHDOG_USEC"), 10, 52) // 0 unless it is set
	return time.Duration(micros) * time.Microsecond
}

// feed keeps systemd from ending the process until ctx ends, unless the process freezes or live fails.
func (n *notifier) feed(ctx context.Context, limit time.Duration, live func() error) {
	if limit == 0 {
		return
	}
	interval, patience, failures := limit/feedsPerLimit, limit, 0
	for {
		if live() == nil {
			failures = 0
			_ = n.notify("WATCHDOG=1\nWATCHDOG_USEC="+strconv.FormatInt(patience.Microseconds(), 10), nil) // it is repeated
		} else if failures++; failures == 2 { // by now, the stall is in the log
			_ = n.notify("WATCHDOG=trigger", nil) // without it, the watchdog expires
		}
		began := time.Now()
		if !wakeup.Sleep(ctx, interval) {
			return
		}
		patience = nextPatience(limit, patience, time.Since(began))
	}
}

// nextPatience returns how long systemd should wait for the next sign of life, given how long the last one took. A process
// that wakes late lacks CPU time, which a restart would not give it. The patience then returns to the limit gradually.
func nextPatience(limit, current, took time.Duration) time.Duration {
	interval := limit / feedsPerLimit
	return max(limit, current-interval, min(feedsPerLimit*(took-interval), maxPatience))
}
