package sock

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func pair(t *testing.T) (wrapped *conn, peer net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if peer, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	c, err := Listen(l).Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); peer.Close() })
	return c.(*conn), peer
}

func (d *direction) awaitBlocked() {
	for blocked := false; !blocked; runtime.Gosched() {
		d.mu.Lock()
		blocked = d.waiting
		d.mu.Unlock()
	}
}

func isTimeout(err error, op string) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == op && e.Timeout() && errors.Is(err, os.ErrDeadlineExceeded)
}

func TestLargeTransfer(t *testing.T) {
	c, peer := pair(t)
	sent := bytes.Repeat([]byte("0123456789abcde"), 1<<20) // more than the socket's buffers hold
	go func() {
		_, _ = io.Copy(peer, peer)
		peer.Close()
	}()
	go func() {
		if n, err := c.Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d of %d bytes: %v", n, len(sent), err)
		}
		_ = c.CloseWrite()
	}()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(sent), err)
	}
}

func TestDeadlines(t *testing.T) {
	c, peer := pair(t)
	p := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, err := c.Read(p); !isTimeout(err, "read") {
		t.Fatalf("deadline set before a read: %v", err)
	}
	_, _ = peer.Write([]byte("a"))
	if _, err := c.Read(p); !isTimeout(err, "read") {
		t.Fatalf("expired deadline, with data to read: %v", err)
	}
	_ = c.SetDeadline(time.Time{})
	if _, err := c.Read(p); err != nil || p[0] != 'a' {
		t.Fatalf("cleared deadline: read %q, %v", p, err)
	}
	go func() {
		c.in.awaitBlocked()
		_ = c.SetReadDeadline(time.Unix(1, 0))
		c.out.awaitBlocked()
		_ = c.SetWriteDeadline(time.Unix(1, 0))
	}()
	if _, err := c.Read(p); !isTimeout(err, "read") {
		t.Fatalf("deadline set during a read: %v", err)
	}
	if n, err := c.Write(make([]byte, 64<<20)); n == 0 || !isTimeout(err, "write") {
		t.Fatalf("deadline set during a write: wrote %d bytes, %v", n, err)
	}
}

func TestCloseInterruptsRead(t *testing.T) {
	c, _ := pair(t)
	go func() {
		c.in.awaitBlocked()
		c.Close()
	}()
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("error %v, want net.ErrClosed", err)
	}
}

// TestCoalescedWritesArrive checks the order and completeness of writes that are held back.
func TestCoalescedWritesArrive(t *testing.T) {
	c, peer := pair(t)
	Coalesce(c)
	for _, parts := range [][]string{{"a"}, {"b", "c", "d"}} {
		want := ""
		for _, p := range parts {
			_, _ = io.WriteString(c, p)
			want += p
		}
		got := make([]byte, len(want))
		if _, err := io.ReadFull(peer, got); err != nil || string(got) != want {
			t.Fatalf("read %q, %v; want %q", got, err, want)
		}
	}
	_, _ = io.WriteString(c, "last")
	c.Close()
	if got, err := io.ReadAll(peer); err != nil || string(got) != "last" {
		t.Errorf("after Close: read %q, %v", got, err)
	}
}
