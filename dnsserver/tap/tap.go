// Package tap tells a collector what was asked and answered: dnstap messages in Frame Streams
// (https://dnstap.info). It never makes anybody wait.
package tap

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	dnstap "github.com/dnstap/golang-dnstap"
	framestream "github.com/farsightsec/golang-framestream"
	"google.golang.org/protobuf/proto"
)

const (
	// waiting is how many messages wait for the collector: 20 ms of a busy server, in which it may
	// be descheduled, in at most 5 MB.
	waiting = 4096
	// flushEvery is how old a message may be when the collector has it.
	flushEvery = time.Second
	// retryEvery is how often a collector is looked for that is not there.
	retryEvery = 5 * time.Second
	// patience bounds what the collector has to say when a stream begins and ends.
	patience = 5 * time.Second
)

// Tap sends messages to one collector. Make it with [New], then [Tap.Run] it.
type Tap struct {
	network, address string
	identity         []byte
	log              *slog.Logger
	queue            chan []byte
	lost             func()
}

// Address splits "unix:/path" or "tcp:host:port".
func Address(text string) (network, address string, err error) {
	network, address, _ = strings.Cut(text, ":")
	if (network != "unix" && network != "tcp") || address == "" {
		return "", "", fmt.Errorf("collector address %q must be unix:/path or tcp:host:port", text)
	}
	return network, address, nil
}

// New makes a tap to a collector's address, by which a server calls itself identity. It calls lost
// for each message that no collector gets.
func New(collector, identity string, log *slog.Logger, lost func()) (*Tap, error) {
	network, address, err := Address(collector)
	if err != nil {
		return nil, err
	}
	return &Tap{network: network, address: address, identity: []byte(identity), log: log, lost: lost, queue: make(chan []byte, waiting)}, nil
}

// Transport is how a query came.
type Transport = dnstap.SocketProtocol

// The transports.
const (
	UDP   = dnstap.SocketProtocol_UDP
	TCP   = dnstap.SocketProtocol_TCP
	TLS   = dnstap.SocketProtocol_DOT
	HTTPS = dnstap.SocketProtocol_DOH
)

// Say tells of a query and its reply, nil if there was none. It keeps neither.
func (t *Tap) Say(at time.Time, via Transport, client netip.Addr, query, reply []byte) {
	client = client.Unmap()
	family := dnstap.SocketFamily_INET
	if client.Is6() {
		family = dnstap.SocketFamily_INET6
	}
	seconds, nanos := uint64(at.Unix()), uint32(at.Nanosecond())
	m := &dnstap.Message{
		Type: dnstap.Message_AUTH_QUERY.Enum(), SocketFamily: &family, SocketProtocol: &via,
		QueryAddress: client.AsSlice(), QueryTimeSec: &seconds, QueryTimeNsec: &nanos, QueryMessage: query,
	}
	t.send(m)
	if reply != nil {
		m.Type, m.QueryMessage, m.ResponseMessage = dnstap.Message_AUTH_RESPONSE.Enum(), nil, reply
		m.ResponseTimeSec, m.ResponseTimeNsec = &seconds, &nanos
		t.send(m)
	}
}

func (t *Tap) send(m *dnstap.Message) {
	frame, err := proto.Marshal(&dnstap.Dnstap{Type: dnstap.Dnstap_MESSAGE.Enum(), Identity: t.identity, Message: m})
	if err != nil {
		t.lost()
		return
	}
	select {
	case t.queue <- frame:
	default:
		t.lost()
	}
}

// Run sends what is said until ctx ends, to whoever is at the address then.
func (t *Tap) Run(ctx context.Context) {
	away := false
	for ctx.Err() == nil {
		took, err := t.stream(ctx)
		if ctx.Err() != nil {
			return
		}
		if took || !away {
			t.log.Warn("dnstap collector is unavailable; retrying", "address", t.address, "error", err)
		}
		away = true
		select {
		case <-ctx.Done():
		case <-time.After(retryEvery):
		}
	}
}

// stream sends on one connection until that or ctx ends, and reports whether somebody took it.
func (t *Tap) stream(ctx context.Context) (took bool, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, t.network, t.address)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }()
	w, err := framestream.NewWriter(conn, &framestream.WriterOptions{ContentTypes: [][]byte{dnstap.FSContentType}, Bidirectional: true, Timeout: patience})
	if err != nil {
		return false, err
	}
	flush := time.NewTicker(flushEvery)
	defer flush.Stop()
	for {
		select {
		case <-ctx.Done():
			return true, w.Close()
		case <-flush.C:
			err = w.Flush()
		case frame := <-t.queue:
			_, err = w.WriteFrame(frame)
		}
		if err != nil {
			return true, err
		}
	}
}
