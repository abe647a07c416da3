package main

import (
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// fakeSystemd receives a service's notices, and has its descriptor store.
type fakeSystemd struct {
	t    *testing.T
	path string

	mu     sync.Mutex
	fields []string // those that expect has not passed
	store  map[string]*os.File
}

func newFakeSystemd(t *testing.T, path string) *fakeSystemd {
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	failOn(t, err)
	s := &fakeSystemd{t: t, path: path, store: map[string]*os.File{}}
	var reader sync.WaitGroup
	reader.Go(func() {
		for text, control := make([]byte, 4096), make([]byte, 64); ; {
			n, controlLen, _, _, err := conn.ReadMsgUnix(text, control)
			if err != nil {
				return
			}
			s.receive(strings.Fields(string(text[:n])), control[:controlLen])
		}
	})
	t.Cleanup(func() {
		_ = conn.Close()
		reader.Wait()
		for _, file := range s.store {
			_ = file.Close()
		}
	})
	return s
}

func (s *fakeSystemd) receive(fields []string, control []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fields = append(s.fields, fields...)
	name := strings.TrimPrefix(fields[len(fields)-1], "FDNAME=")
	switch fields[0] {
	case "FDSTORE=1":
		messages, _ := syscall.ParseSocketControlMessage(control)
		fds, _ := syscall.ParseUnixRights(&messages[0])
		s.store[name] = os.NewFile(uintptr(fds[0]), name)
	case "FDSTOREREMOVE=1":
		_ = s.store[name].Close()
		delete(s.store, name)
	}
}

func (s *fakeSystemd) environ() []string {
	return []string{"NOTIFY_SOCKET=" + s.path, "WATCHDOG_USEC=10000000", "GORACE=atexit_sleep_ms=0 halt_on_error=1"}
}

// expect waits for the given fields in order. It returns the others that came before the last.
func (s *fakeSystemd) expect(fields ...string) (skipped []string) {
	s.t.Helper()
	for _, want := range fields {
		rhumbtest.Eventually(s.t, waitTimeout, func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			i := slices.Index(s.fields, want)
			if i >= 0 {
				skipped, s.fields = append(skipped, s.fields[:i]...), s.fields[i+1:]
			}
			return i >= 0
		}, "systemd gets "+want)
	}
	return skipped
}
