package handover

import (
	"errors"
	"maps"
	"math"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// This file leaves the gateway's sockets in systemd's descriptor store. After a crash, connections then wait for the next
// process. A refusal would use up an SDK's retries before either that process or another region could serve.

// Lengths of a socket's queue of connections.
const (
	longQueue = math.MaxUint16 // the kernel applies its own limit
	// With noQueue, a connection attempt times out. A load balancer's TCP check thus fails while a gateway stays down.
	noQueue = 0
)

// stored returns the sockets that systemd has kept from the previous process, and that no listener has taken, by name.
var stored = sync.OnceValue(func() map[string]*os.File {
	if !isForThisProcess("LISTEN_PID") || os.Getenv(filesVariable) != "" {
		return nil
	}
	names := strings.Split(os.Getenv("LISTEN_FDNAMES"), ":")
	for i := range names {
		names[i], _ = url.QueryUnescape(names[i]) // an invalid one is not a gateway's
	}
	return openFiles(names, gatewayPrefix)
})

// storeName returns the field that names a socket in the store, where a name cannot have a colon.
func storeName(name string) string { return "FDNAME=" + url.QueryEscape(name) }

// takeStored returns the stored socket with a name, or nil.
func takeStored(name string) *os.File {
	file := stored()[name]
	if file != nil {
		delete(stored(), name)
		setQueue(file, longQueue)
	}
	return file
}

// releaseStored frees the ports of the stored sockets, except those of the given addresses.
func releaseStored(except []string) {
	for name, file := range stored() {
		if !slices.Contains(except, strings.TrimPrefix(name, gatewayPrefix)) {
			release(name, file)
		}
	}
}

// release frees the port of a stored socket at once, so that it can be bound again. systemd then drops the socket.
func release(name string, file *os.File) {
	_ = syscall.Shutdown(int(file.Fd()), syscall.SHUT_RDWR)
	_ = file.Close()
	delete(stored(), name)
}

// StayDown stops the stored sockets from queueing connections until a gateway starts. Call it before exiting with an error.
// It releases a socket whose port the configuration has given to another listener, which could otherwise never start.
func StayDown(failure error) {
	var wanted string
	if op, ok := errors.AsType[*net.OpError](failure); ok && op.Addr != nil && errors.Is(op, syscall.EADDRINUSE) {
		_, wanted, _ = net.SplitHostPort(op.Addr.String())
	}
	for name, file := range stored() {
		if strings.HasSuffix(name, ":"+wanted) {
			release(name, file)
		} else {
			setQueue(file, noQueue)
		}
	}
}

func setQueue(socket *os.File, length int) {
	_ = syscall.Listen(int(socket.Fd()), length) // the socket already listens
}

func (p *Process) keptListeners() []*listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(p.listeners)), func(l *listener) bool { return l.keeper == nil })
}

// storeSockets gives systemd the sockets that it should keep.
func (p *Process) storeSockets() (err error) {
	for _, l := range p.keptListeners() {
		err = errors.Join(err, l.store())
	}
	return err
}

// passOn makes another process the main one. That process asks again for the watchdog and the store, unless its release knows neither.
func (p *Process) passOn(mainPID string) error {
	for _, l := range p.keptListeners() {
		l.unstore()
	}
	if err := p.systemd.resign("MAINPID=" + mainPID + "\n"); err != nil {
		return errors.Join(err, p.storeSockets())
	}
	return nil
}

func (l *listener) store() error {
	l.storing.Lock()
	defer l.storing.Unlock()
	if l.isStored || isClosed(l.closed) {
		return nil
	}
	file, err := duplicate(l.Listener)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	l.isStored = true
	return l.keeper.notify("FDSTORE=1\n"+storeName(l.name), file)
}

func (l *listener) unstore() {
	l.storing.Lock()
	defer l.storing.Unlock()
	if l.isStored {
		l.isStored = false
		_ = l.keeper.notify("FDSTOREREMOVE=1\n"+storeName(l.name), nil) // systemd drops it when the service stops, at the latest
	}
}

// leaveStore releases the port in a graceful shutdown, and keeps it for the next process after a failure.
func (l *listener) leaveStore() {
	if isClosed(l.stopping) {
		l.unstore()
	}
	l.storing.Lock()
	defer l.storing.Unlock()
	if !l.isStored {
		return
	}
	if file, err := duplicate(l.Listener); err == nil {
		setQueue(file, noQueue)
		_ = file.Close()
	}
}
