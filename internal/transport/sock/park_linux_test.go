package sock

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// park parks the reader of c, and returns a channel that is closed when it resumes, or nil if it was not parked.
func park(c net.Conn) <-chan struct{} {
	resumed := make(chan struct{})
	read := func() error {
		_, err := c.Read(make([]byte, 1))
		return err
	}
	if !Park(c, read, func() { close(resumed) }) {
		return nil
	}
	return resumed
}

func isParked(c *conn) bool {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	return c.in.resume != nil
}

func TestParkResumes(t *testing.T) {
	for name, event := range map[string]func(c, peer net.Conn){
		"bytes":      func(_, peer net.Conn) { _, _ = io.WriteString(peer, "a") },
		"half-close": func(_, peer net.Conn) { _ = CloseWrite(peer) },
		"reset":      func(_, peer net.Conn) { _, _ = peer.(*net.TCPConn).SetLinger(0), peer.Close() },
		"close":      func(c, _ net.Conn) { c.Close() },
		"deadline":   func(c, _ net.Conn) { _ = c.SetReadDeadline(time.Now().Add(time.Hour)) },
	} {
		t.Run(name, func(t *testing.T) {
			c, peer := pair(t)
			resumed := park(c)
			_ = c.SetReadDeadline(time.Time{})
			_ = c.SetWriteDeadline(time.Now().Add(time.Hour))
			if _, err := io.WriteString(c, "token"); err != nil || !isParked(c) {
				t.Fatalf("the reader is not parked after a write: %v", err)
			}
			event(c, peer)
			<-resumed
		})
	}
}

func TestParkRefuses(t *testing.T) {
	c, _ := pair(t)
	if _ = c.SetReadDeadline(time.Now().Add(time.Hour)); park(c) != nil {
		t.Error("parked with a deadline")
	}
	if _, _ = c.SetReadDeadline(time.Time{}), c.Close(); park(c) != nil {
		t.Error("parked on a closed connection")
	}
}

// securePair returns the two ends of a TLS connection.
func securePair(t *testing.T) (server, client *tls.Conn) {
	c, peer := pair(t)
	server = tls.Server(c, rhumbtest.Certificate(t, 1))
	client = tls.Client(peer, &tls.Config{InsecureSkipVerify: true, DynamicRecordSizingDisabled: true})
	done := make(chan error)
	go func() { done <- client.Handshake() }()
	if err, clientErr := server.Handshake(), <-done; err != nil || clientErr != nil {
		t.Fatal(err, clientErr)
	}
	return server, client
}

func TestParkFreesOnlyAnEmptyTLSBuffer(t *testing.T) {
	server, client := securePair(t)
	records := fieldOf[bytes.Buffer](server, recordsField)
	if records == nil || fieldOf[bytes.Reader](server, plainField) == nil {
		t.Fatal("crypto/tls has other fields than trimTLS expects")
	}
	request := bytes.Repeat([]byte("0123456789"), 1600)
	got := make([]byte, len(request)-1)
	for range 2 {
		_, _ = client.Write(request)
		if _, err := io.ReadFull(server, got); err != nil || !bytes.HasPrefix(request, got) {
			t.Fatalf("read other bytes than were sent: %v", err)
		}
		if trimTLS(server); records.Cap() < len(request) {
			t.Fatal("freed the buffer with an unread byte")
		}
		if park(server) != nil { // reads the last byte
			t.Fatal("parked with an unread byte")
		}
	}
	resumed := park(server)
	if resumed == nil || records.Cap() > 0 {
		t.Fatalf("parked is %v, with a buffer of %d bytes", resumed != nil, records.Cap())
	}
	_ = client.CloseWrite() // sends only an alert
	<-resumed
	if _, err := server.Read(got); !errors.Is(err, io.EOF) {
		t.Errorf("read after the client's alert: %v", err)
	}
}

func TestParkKeepsAPartialRecord(t *testing.T) {
	c, peer := pair(t)
	split := &splitter{Conn: peer}
	server := tls.Server(c, rhumbtest.Certificate(t, 1))
	client := tls.Client(split, &tls.Config{InsecureSkipVerify: true})
	go func() { _ = server.Handshake() }()
	if err := client.Handshake(); err != nil || server.Handshake() != nil {
		t.Fatal("the handshake failed: ", err)
	}
	split.holds = true
	_, _ = io.WriteString(client, "first")
	_, _ = io.WriteString(client, "second")
	_, _ = peer.Write(split.held[:len(split.held)-1])
	if _, err := io.ReadFull(server, make([]byte, len("first"))); err != nil {
		t.Fatal(err)
	}
	resumed := park(server)
	_, _ = peer.Write(split.held[len(split.held)-1:])
	if resumed != nil {
		<-resumed
	}
	got := make([]byte, len("second"))
	if _, err := io.ReadFull(server, got); err != nil || string(got) != "second" {
		t.Errorf("read %q, %v", got, err)
	}
}

// splitter can hold written bytes back.
type splitter struct {
	net.Conn
	holds bool
	held  []byte
}

func (s *splitter) Write(p []byte) (int, error) {
	if !s.holds {
		return s.Conn.Write(p)
	}
	s.held = append(s.held, p...)
	return len(p), nil
}
