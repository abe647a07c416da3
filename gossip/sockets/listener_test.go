package sockets

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// TLS connections go to the listener and others to memberlist. An idle connection blocks
// neither.
func TestDoor(t *testing.T) {
	a, shut := open(t, Options{}), open(t, Options{Secure: NewHandoff().Take})
	door := NewHandoff()
	l := door.Open()
	b := open(t, Options{Secure: door.Take})
	begin := func(to *Sockets, words string) net.Conn {
		c, err := a.DialTimeout(to.bound.String(), 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte(words)); err != nil {
			t.Fatal(err)
		}
		return c
	}
	begin(b, "")
	begin(b, "\x16\x03\x01")
	begin(b, "\xf4label")
	for want, accept := range map[string]func() (net.Conn, error){
		"\x16\x03\x01": l.Accept,
		"\xf4label":    func() (net.Conn, error) { return <-b.StreamCh(), nil },
	} {
		c, err := accept()
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if n, err := begin(shut, "\x16").Read(make([]byte, 1)); err == nil {
		t.Errorf("read %d bytes although the listener is not open", n)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after close: %v", err)
	}
}
