package sock

import (
	"os"
	"sync"
	"syscall"
)

// hangups is an epoll instance that reports when the peer of a connection closes or resets it. It exists,
// with its goroutine, only while there are connections to watch.
var hangups struct {
	sync.Mutex
	epoll *os.File
	fd    int // of epoll
	conns map[int32]*conn
}

// watchHangup arranges for c.hangUp to be called when its peer has hung up. It reports whether it could.
// If so, the caller must call forgetHangup.
func watchHangup(c *conn) bool {
	h := &hangups
	h.Lock()
	watched := false
	if h.epoll != nil || startHangupsLocked() {
		_ = c.raw.Control(func(fd uintptr) { // fails only on a closed connection
			event := syscall.EpollEvent{Events: syscall.EPOLLRDHUP | syscall.EPOLLONESHOT, Fd: int32(fd)}
			if watched = syscall.EpollCtl(h.fd, syscall.EPOLL_CTL_ADD, int(fd), &event) == nil; watched {
				c.watchedAs, h.conns[event.Fd] = event.Fd, c
			}
		})
	}
	unlockHangups()
	return watched
}

func forgetHangup(c *conn) {
	h := &hangups
	h.Lock()
	if h.conns[c.watchedAs] == c { // or else c was closed, and another connection has its descriptor
		delete(h.conns, c.watchedAs)
		// Closing a socket removes it from epoll, so there is nothing to do after an error.
		_ = c.raw.Control(func(fd uintptr) { _ = syscall.EpollCtl(h.fd, syscall.EPOLL_CTL_DEL, int(fd), nil) })
	}
	unlockHangups()
}

// unlockHangups unlocks hangups, and closes its epoll instance if that is unused.
func unlockHangups() {
	h := &hangups
	var unused *os.File
	if len(h.conns) == 0 {
		unused, h.epoll = h.epoll, nil
	}
	h.Unlock()
	if unused != nil {
		_ = unused.Close() // waits for reportHangups, which may need the lock
	}
}

func startHangupsLocked() bool {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return false
	}
	_ = syscall.SetNonblock(fd, true) // makes the runtime poll it; cannot fail for a valid descriptor
	h := &hangups
	h.epoll, h.fd, h.conns = os.NewFile(uintptr(fd), "epoll"), fd, map[int32]*conn{}
	raw, _ := h.epoll.SyscallConn()             // fails only for a nil file
	go func() { _ = raw.Read(reportHangups) }() // returns when the file is closed
	return true
}

// reportHangups handles all pending events. One that is out of date merely costs a connection some reads.
func reportHangups(epoll uintptr) (done bool) {
	var events [32]syscall.EpollEvent
	for {
		n, err := syscall.EpollWait(int(epoll), events[:], 0)
		if n <= 0 && err != syscall.EINTR {
			return false
		}
		hangups.Lock()
		for _, event := range events[:max(0, n)] {
			if c := hangups.conns[event.Fd]; c != nil {
				c.hangUp()
			}
		}
		hangups.Unlock()
	}
}
