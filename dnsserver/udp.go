package dnsserver

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
	"github.com/rhumb-lb/rhumb/dnsserver/proxy"
)

const (
	// replyScratch is the size of the buffer for packing TCP replies. The DNS library allocates for
	// the few replies that are larger before compression.
	replyScratch = 4096
	// errorPause is the backoff after a socket error, so that a persistent error (out of memory or
	// file descriptors) does not cause a busy loop.
	errorPause = 20 * time.Millisecond
	// maxQueueDelay is how long a query may be queued before it is dropped. Resolvers try another
	// server after 200 to 400 ms, so a later answer only delays other queries.
	maxQueueDelay = 200 * time.Millisecond
)

// listenUDP opens the sockets for one address: one per worker if the kernel can balance between
// them.
func (s *Server) listenUDP(ctx context.Context, want netip.AddrPort) ([]*datagram.Socket, error) {
	if s.opts.ListenPacket == nil {
		return datagram.Listen(ctx, want, s.limits.UDPWorkers)
	}
	network := "udp4"
	if want.Addr().Is6() {
		network = "udp6"
	}
	conn, err := s.opts.ListenPacket(ctx, network, want.String())
	if err != nil {
		return nil, err
	}
	return []*datagram.Socket{datagram.Of(conn, want.Addr())}, nil
}

// It has no user-space queue, so under overload the kernel drops the excess.
func (s *Server) udpWorker(ctx context.Context, socket *datagram.Socket, shard int) {
	batch, worker := socket.Batch(), newWorkerState(shard)
	for {
		messages, err := batch.Read()
		if err != nil {
			if s.stopped() {
				return
			}
			s.metrics.sockets.WithLabelValues(overUDP.String()).Inc()
			if !pause(ctx, errorPause) {
				return
			}
			continue
		}
		start := time.Now()
		worker.now = s.handler.now()
		s.handler.prefetch(worker, messages)
		for i := range messages {
			m := &messages[i]
			client := m.From.Addr()
			proxied := s.proxied(client)
			if proxied {
				client = stripProxyHeader(m)
			}
			switch {
			case m.From.Port() == 0:
				s.metrics.drop(overUDP, dropSource)
			case proxied && m.Data == nil:
				s.metrics.drop(overUDP, dropProxy)
			case m.Waited > maxQueueDelay:
				s.metrics.drop(overUDP, dropLate)
			case s.isUpdate(m.Data):
				s.startUpdate(m, batch.Later(i))
			default:
				m.Reply = s.handler.handleWith(worker, m.Buffer, m.Data, client, overUDP)
			}
		}
		worker.flush()
		s.metrics.observeDuration(overUDP, start, len(messages))
		s.delayBatch(batch, messages)
		for range batch.Send(messages) {
			if !s.stopped() {
				s.metrics.drop(overUDP, dropSend)
			}
		}
	}
}

// stripProxyHeader removes the PROXY header from a datagram and returns the client's address. Without a valid header,
// it sets m.Data to nil.
func stripProxyHeader(m *datagram.Message) (client netip.Addr) {
	client, m.Data, _ = proxy.Read(m.Data)
	return cmp.Or(client, m.From.Addr())
}

// pause sleeps for d. It returns false if ctx is canceled first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
