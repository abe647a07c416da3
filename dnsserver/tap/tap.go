// Package tap sends queries and replies to a dnstap collector over Frame Streams
// (https://dnstap.info). It drops messages rather than block the server.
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
	// queueSize is the number of messages that may wait to be sent to the collector. On a busy server,
	// that is enough to lose nothing while the collector stalls for 20 ms. A full queue uses at most 5
	// MB.
	queueSize = 4096
	// flushEvery bounds how long a message stays buffered.
	flushEvery = time.Second
	// retryEvery is the delay between connection attempts.
	retryEvery = 5 * time.Second
	// collectorTimeout bounds each wait for the collector, so that a stalled one cannot hold up shutdown.
	collectorTimeout = 5 * time.Second
)

// Tap sends messages to one collector. Create it with [New], then call [Tap.Run].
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

// New returns a Tap for the collector address. identity names this server in each message, and lost
// is called for each dropped message.
func New(collector, identity string, log *slog.Logger, lost func()) (*Tap, error) {
	network, address, err := Address(collector)
	if err != nil {
		return nil, err
	}
	return &Tap{network: network, address: address, identity: []byte(identity), log: log, lost: lost, queue: make(chan []byte, queueSize)}, nil
}

// Transport is the protocol on which a query arrived.
type Transport = dnstap.SocketProtocol

// The transports.
const (
	UDP   = dnstap.SocketProtocol_UDP
	TCP   = dnstap.SocketProtocol_TCP
	TLS   = dnstap.SocketProtocol_DOT
	HTTPS = dnstap.SocketProtocol_DOH
)

// Say queues dnstap messages for a query and its reply, which may be nil. It retains neither slice.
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

// Run sends queued messages until ctx is canceled, reconnecting as needed.
func (t *Tap) Run(ctx context.Context) {
	warned := false
	for ctx.Err() == nil {
		connected, err := t.stream(ctx)
		if ctx.Err() != nil {
			return
		}
		if connected || !warned {
			t.log.Warn("dnstap collector is unavailable; retrying", "address", t.address, "error", err)
		}
		warned = true
		select {
		case <-ctx.Done():
		case <-time.After(retryEvery):
		}
	}
}

// stream sends messages on one connection until it fails or ctx is canceled. It reports whether the
// handshake succeeded.
func (t *Tap) stream(ctx context.Context) (connected bool, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, t.network, t.address)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }()
	w, err := framestream.NewWriter(conn, &framestream.WriterOptions{ContentTypes: [][]byte{dnstap.FSContentType}, Bidirectional: true, Timeout: collectorTimeout})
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
			if _, err = w.WriteFrame(frame); err != nil {
				t.lost()
			}
		}
		if err != nil {
			return true, err
		}
	}
}
