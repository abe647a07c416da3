package sock

import (
	"os"
	"sync"
	"syscall"
)

// events is an epoll instance that reports on connections that no goroutine is waiting for. It exists,
// with its goroutine, only while there are connections to watch.
var events struct {
	sync.Mutex
	epoll *os.File
	fd    int // of epoll
	conns map[int32]watched
}

// watched is a connection, and the function that its event calls.
type watched struct {
	conn   *conn
	notify func(*conn)
}

// watchHangup arranges for c.hangUp to be called when its peer has hung up. It reports whether it could.
// If so, the caller must call forgetEvents.
func watchHangup(c *conn) bool { return watchEvent(c, syscall.EPOLLRDHUP, (*conn).hangUp) }

// watchInput is like watchHangup, but wakes a parked reader when a read would not have to wait.
func watchInput(c *conn) bool {
	return watchEvent(c, syscall.EPOLLIN|syscall.EPOLLRDHUP, func(c *conn) { c.in.wake() })
}

func watchEvent(c *conn, mask uint32, notify func(*conn)) (added bool) {
	e := &events
	e.Lock()
	if e.epoll != nil || startEventsLocked() {
		_ = c.raw.Control(func(fd uintptr) { // fails only on a closed connection
			event := syscall.EpollEvent{Events: mask | syscall.EPOLLONESHOT, Fd: int32(fd)}
			if added = syscall.EpollCtl(e.fd, syscall.EPOLL_CTL_ADD, int(fd), &event) == nil; added {
				c.watchedAs, e.conns[event.Fd] = event.Fd, watched{c, notify}
			}
		})
	}
	unlockEvents()
	return added
}

func forgetEvents(c *conn) {
	e := &events
	e.Lock()
	if e.conns[c.watchedAs].conn == c { // or else c was closed, and another connection has its descriptor
		delete(e.conns, c.watchedAs)
		// Closing a socket removes it from epoll, so there is nothing to do after an error.
		_ = c.raw.Control(func(fd uintptr) { _ = syscall.EpollCtl(e.fd, syscall.EPOLL_CTL_DEL, int(fd), nil) })
	}
	unlockEvents()
}

// unlockEvents unlocks events, and closes its epoll instance if that is unused.
func unlockEvents() {
	e := &events
	var unused *os.File
	if len(e.conns) == 0 {
		unused, e.epoll = e.epoll, nil
	}
	e.Unlock()
	if unused != nil {
		_ = unused.Close() // waits for reportEvents, which may need the lock
	}
}

func startEventsLocked() bool {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return false
	}
	_ = syscall.SetNonblock(fd, true) // makes the runtime poll it; cannot fail for a valid descriptor
	e := &events
	e.epoll, e.fd, e.conns = os.NewFile(uintptr(fd), "epoll"), fd, map[int32]watched{}
	raw, _ := e.epoll.SyscallConn()            // fails only for a nil file
	go func() { _ = raw.Read(reportEvents) }() // returns when the file is closed
	return true
}

// reportEvents handles all pending events. One that is out of date merely costs a connection some reads, or its parking.
func reportEvents(epoll uintptr) (done bool) {
	var ready [32]syscall.EpollEvent
	for {
		n, err := syscall.EpollWait(int(epoll), ready[:], 0)
		if n <= 0 && err != syscall.EINTR {
			return false
		}
		events.Lock()
		for _, event := range ready[:max(0, n)] {
			if w, ok := events.conns[event.Fd]; ok {
				w.notify(w.conn)
			}
		}
		events.Unlock()
	}
}
