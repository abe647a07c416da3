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
	// replyScratch is the buffer that replies are packed in over TCP; the library
	// takes new memory for the few that are longer before compression.
	replyScratch = 4096
	// errorPause is how long a worker or acceptor rests after a socket error,
	// so that a lasting one (no memory, no descriptors) does not take a core.
	errorPause = 20 * time.Millisecond
	// lateAfter is how long a query may have waited when its turn comes. Resolvers ask another
	// server after 200 to 400 ms: an answer to who has given up costs those who still wait.
	lateAfter = 200 * time.Millisecond
)

// listenUDP opens the sockets of one address: one for each worker, where the system can divide
// clients among them.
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

// serveUDP runs the workers of one address until the server stops. A worker
// reads, answers and sends by itself: there is no queue to grow, and under
// overload the kernel drops what the workers can't take.
func (s *Server) serveUDP(ctx context.Context, sockets []*datagram.Socket) {
	var workers sync.WaitGroup
	for lane := range s.limits.UDPWorkers {
		workers.Go(func() { s.udpWorker(ctx, sockets[lane%len(sockets)], lane) })
	}
	workers.Wait()
}

func (s *Server) udpWorker(ctx context.Context, socket *datagram.Socket, lane int) {
	batch, own := socket.Batch(), newLocals(lane)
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
		own.now = s.handler.now()
		for i := range messages {
			m := &messages[i]
			client, behind := m.From.Addr(), false
			if s.proxied(client) {
				client, behind = s.client(m)
			}
			switch {
			case m.From.Port() == 0:
				s.metrics.drop(overUDP, dropSource)
			case behind && m.Data == nil:
				s.metrics.drop(overUDP, dropProxy)
			case m.Waited > lateAfter:
				s.metrics.drop(overUDP, dropLate)
			case s.isUpdate(m.Data):
				s.update(m, batch.Later(i))
			default:
				m.Reply = s.handler.handleWith(own, m.Buffer, m.Data, client, overUDP)
			}
		}
		own.flush()
		s.metrics.took(overUDP, start, len(messages))
		for range batch.Send(messages) {
			if !s.stopped() {
				s.metrics.drop(overUDP, dropSend)
			}
		}
	}
}

// client is for whom a proxy has passed a message on, which is left without the proxy's header;
// nothing of it is left if there is none.
func (s *Server) client(m *datagram.Message) (client netip.Addr, behind bool) {
	client, rest, err := proxy.Read(m.Data)
	if err != nil {
		rest = nil
	}
	if m.Data = rest; !client.IsValid() {
		client = m.From.Addr()
	}
	return client, true
}

// pause waits and reports whether to go on.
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
