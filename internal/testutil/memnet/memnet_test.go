package memnet

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConnectionsBehaveLikeSockets(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		l := Listen(&net.TCPAddr{Port: 1})
		accepted := make(chan net.Conn)
		go func() {
			c, _ := l.Accept()
			accepted <- c
		}()
		client, err := l.Dial(t.Context(), &net.TCPAddr{Port: 2})
		if err != nil {
			t.Fatal(err)
		}
		server := <-accepted

		_ = server.SetReadDeadline(time.Unix(1, 0))
		if _, err := server.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a read after the deadline got %v", err)
		}
		_ = server.SetReadDeadline(time.Time{})
		_, _ = io.WriteString(server, "unread") // neither write waits for a reader
		_, _ = io.WriteString(client, "hello")
		_ = client.Close()
		if got, err := io.ReadAll(server); string(got) != "hello" || err != nil {
			t.Errorf("the server read %q, %v", got, err)
		}

		_ = l.Close()
		if _, err := l.Dial(t.Context(), nil); !errors.Is(err, ErrRefused) {
			t.Errorf("a dial to a closed listener got %v", err)
		}
	})
}
