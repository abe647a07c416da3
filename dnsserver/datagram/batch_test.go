//go:build linux

package datagram

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"
)

// TestWaiting checks that messages report their queueing delay only during a backlog.
func TestWaiting(t *testing.T) {
	sockets, err := Listen(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"), 1)
	if err != nil {
		t.Fatal(err)
	}
	s := sockets[0]
	defer func() { _ = s.Close() }()
	conn, err := new(net.Dialer).DialContext(t.Context(), "udp", s.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	send := func(n int) {
		for range n {
			if _, err := conn.Write([]byte("hello")); err != nil {
				t.Fatal(err)
			}
		}
	}
	b := s.Batch().(*mmsgBatch)
	read := func(want int) (least time.Duration) {
		t.Helper()
		messages, err := b.Read()
		if err != nil || len(messages) != want {
			t.Fatalf("%d messages, want %d; %v", len(messages), want, err)
		}
		least = messages[0].Waited
		for _, m := range messages {
			least = min(least, m.Waited)
		}
		return least
	}
	send(2 * batchSize)
	if waited := read(batchSize); waited != 0 || b.stamped {
		t.Errorf("first read reported a delay of %v", waited)
	}
	b.empty = b.empty.Add(-2 * backlogThreshold) // simulate a long backlog
	read(batchSize)
	if !b.stamped {
		t.Fatal("timestamps are not enabled during a backlog")
	}
	// The kernel enables timestamps asynchronously.
	const wait = 10 * time.Millisecond
	waited := time.Duration(0)
	for begun := time.Now(); waited < wait && time.Since(begun) < testTimeout; {
		send(batchSize)
		timer, cancel := context.WithTimeout(t.Context(), wait)
		<-timer.Done()
		cancel()
		waited = read(batchSize)
	}
	if waited < wait || waited > testTimeout {
		t.Errorf("messages queued for %v report %v", wait, waited)
	}
	send(1)
	if read(1); b.stamped {
		t.Error("timestamps are still enabled after the backlog cleared")
	}
}
