package sock

import (
	"bytes"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"
)

// TestFollowNoticesTheEnd ends the connection while use runs, so that the last bytes and the end arrive
// together.
func TestFollowNoticesTheEnd(t *testing.T) {
	for want, linger := range map[error]int{io.EOF: -1, syscall.ECONNRESET: 0} {
		c, peer := pair(t)
		_ = peer.(*net.TCPConn).SetLinger(linger)
		_, _ = io.WriteString(peer, "a")
		got := ""
		err := Follow(c, func(p []byte) bool {
			if got += string(p); got == "a" {
				_, _ = io.WriteString(peer, "b")
				peer.Close()
			}
			return true
		})
		if !errors.Is(err, want) || got != "ab" && linger != 0 {
			t.Errorf("read %q and then %v, want \"ab\" and %v", got, err, want)
		}
	}
}

func TestFollowReadsEverything(t *testing.T) {
	c, peer := pair(t)
	var sent, got []byte
	sizes := []int{1, BufferSize - 1, BufferSize, BufferSize + 1, 3 * BufferSize, 100_000, 2}
	next := func() {
		part := bytes.Repeat([]byte{byte(len(sizes))}, sizes[0])
		sent, sizes = append(sent, part...), sizes[1:]
		go func() { _, _ = peer.Write(part) }()
	}
	next()
	err := Follow(c, func(p []byte) bool {
		if got = append(got, p...); len(got) == len(sent) && len(sizes) > 0 {
			next()
		}
		return len(got) < len(sent)
	})
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(sent), err)
	}
}

func TestCloseInterruptsFollow(t *testing.T) {
	c, peer := pair(t)
	_, _ = io.WriteString(peer, "a")
	err := Follow(c, func([]byte) bool {
		go c.Close()
		return true
	})
	if !errors.Is(err, net.ErrClosed) {
		t.Errorf("error %v, want net.ErrClosed", err)
	}
}

// TestLeftoverDeadline lets the runtime's deadline pass during a read that has none.
func TestLeftoverDeadline(t *testing.T) {
	c, peer := pair(t)
	c.in.applied = time.Unix(1, 0)
	_ = c.in.apply(c.in.applied)
	go func() {
		c.in.awaitBlocked()
		_, _ = io.WriteString(peer, "a")
	}()
	if b, err := Receive(c); err != nil || string(b.Bytes) != "a" {
		t.Errorf("received %v, %v", b, err)
	}
}
