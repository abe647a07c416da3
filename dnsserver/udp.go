package dnsserver

import (
	"context"
	"net/netip"
	"sync"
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

// serveUDP runs the workers for one address until the server stops. Each worker reads, answers and
// sends without a user-space queue, so under overload the kernel drops the excess.
func (s *Server) serveUDP(ctx context.Context, sockets []*datagram.Socket) {
	var workers sync.WaitGroup
	for shard := range s.limits.UDPWorkers {
		workers.Go(func() { s.udpWorker(ctx, sockets[shard%len(sockets)], shard) })
	}
	workers.Wait()
}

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
			client, proxied := m.From.Addr(), false
			if s.proxied(client) {
				client, proxied = s.stripProxyHeader(m)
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

// stripProxyHeader strips the PROXY header from m.Data and returns the client's address. It sets m.Data to
// nil if the header is missing or invalid.
func (s *Server) stripProxyHeader(m *datagram.Message) (client netip.Addr, proxied bool) {
	client, rest, err := proxy.Read(m.Data)
	if err != nil {
		rest = nil
	}
	if m.Data = rest; !client.IsValid() {
		client = m.From.Addr()
	}
	return client, true
}

// pause sleeps for d. It returns false if ctx is canceled first.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
