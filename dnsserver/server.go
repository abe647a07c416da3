package dnsserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/dnsserver/tap"
)

// ErrKilled is returned by Run and Bind after Kill.
var ErrKilled = errors.New("DNS server was killed")

// Server is an authoritative DNS server. Its methods are safe for concurrent
// use.
type Server struct {
	opts    Options
	limits  Limits
	handler *handler
	metrics *metrics
	log     *slog.Logger

	conns      connTable
	tcpSlots   chan struct{}  // bounds TCP queries being answered
	updating   chan struct{}  // bounds concurrent UDP updates
	delayed    chan struct{}  // bounds the replies that are held back
	background sync.WaitGroup // UDP updates and delayed UDP replies
	scratch    sync.Pool      // *[]byte for TCP replies
	proxies    atomic.Pointer[[]netip.Prefix]
	stopping   atomic.Bool
	killed     chan struct{}
	done       chan struct{} // closed when Run begins to stop

	mu      sync.Mutex
	sockets []socket // guarded by mu
	running bool     // Run was called; guarded by mu
	dead    bool     // Kill was called; guarded by mu
}

// socket is one address, served over both transports.
type socket struct {
	addr     netip.AddrPort
	packets  []*datagram.Socket
	listener net.Listener
}

// New checks the options and returns a server that is not bound yet. An error
// names the option at fault.
func New(opts Options) (*Server, error) {
	if err := checkOptions(opts); err != nil {
		return nil, fmt.Errorf("DNS server: %w", err)
	}
	z, err := newZone(opts.Zone)
	if err != nil {
		return nil, fmt.Errorf("DNS server: %w", err)
	}
	m, err := newMetrics(opts.Registry)
	if err != nil {
		return nil, err
	}
	log := cmp.Or(opts.Logger, slog.New(slog.DiscardHandler)).With("component", "dns")
	if len(opts.Zone.NS) == 1 {
		log.Warn("zone has only one name server, a single point of failure; run two in different networks", "zone", z.name)
	}
	now := opts.Now
	if now == nil {
		now = time.Now
	}
	s := &Server{
		opts: opts, limits: opts.Limits, metrics: m, log: log,
		tcpSlots: make(chan struct{}, opts.Limits.TCPWorkers),
		updating: make(chan struct{}, maxConcurrentUpdates),
		delayed:  make(chan struct{}, maxDelayed),
		killed:   make(chan struct{}),
		done:     make(chan struct{}),
		handler: &handler{
			answerer: opts.Answerer, limiter: rrl.New(opts.Rate, now()), now: now, signer: dnssec.New(m.signatures),
			payload: opts.Limits.UDPPayload, nsid: opts.NSID, log: log, metrics: m,
		},
	}
	if opts.Tap != "" {
		if s.handler.tap, err = tap.New(opts.Tap, opts.NSID, log, m.tapDropped.Inc); err != nil {
			return nil, fmt.Errorf("DNS server: dnstap: %w", err)
		}
	}
	s.scratch.New = func() any { b := make([]byte, replyScratch); return &b }
	// Reply templates are cached in Answers, which several servers may share. Each template is tagged
	// with the epoch, a version number, of the server that built it. Starting from a random epoch keeps
	// one server from using the templates of another.
	s.handler.epoch.Store(rand.Uint64() >> 1)
	s.handler.cookies.Store(new(cookie.Random()))
	s.applyOptions(z, &opts)
	return s, nil
}

// checkOptions validates everything except the zone's records, which newZone validates.
func checkOptions(opts Options) error {
	//  longestNSID is the maximum length of the server identifier in octets. It leaves room in a
	// 512-octet reply for the header, the longest question and the other EDNS options.
	const longestNSID = 128
	limits := opts.Limits
	if err := opts.Rate.Check(); err != nil {
		return err
	}
	switch {
	case opts.Answerer == nil:
		return errors.New("no Answerer is set in Options")
	case len(opts.NSID) > longestNSID:
		return fmt.Errorf("NSID has %d octets; at most %d are allowed", len(opts.NSID), longestNSID)
	case limits.UDPPayload < minPayload:
		return fmt.Errorf("UDP payload is %d octets; at least %d are needed (RFC 6891)", limits.UDPPayload, minPayload)
	case min(limits.UDPWorkers, limits.TCPConns, limits.TCPConnsPerSource, limits.TCPPipeline, limits.TCPWorkers) < 1,
		min(limits.TCPIdle, limits.TCPMessage, limits.TCPWrite) <= 0:
		return errors.New("all Limits must be positive; start from DefaultOptions")
	case min(opts.Zone.TTL, opts.Zone.Negative, opts.Zone.Refresh, opts.Zone.Retry, opts.Zone.Expire) < time.Second:
		return errors.New("zone TTL, Negative, Refresh, Retry and Expire must be at least 1 s; start from DefaultOptions")
	}
	for _, address := range opts.Listen {
		if _, err := netip.ParseAddrPort(address); err != nil {
			return fmt.Errorf("listen address %q is not IP:port; for all addresses write 0.0.0.0:53 and [::]:53", address)
		}
	}
	return nil
}

// Reload applies Zone, Cookies, Rate, Updates and Proxies to subsequent queries and ignores the
// other options. On error, nothing changes.
func (s *Server) Reload(opts Options) error {
	z, err := newZone(opts.Zone)
	if err == nil {
		err = opts.Rate.Check()
	}
	if err != nil {
		return fmt.Errorf("reload DNS zone (keeping the previous one): %w", err)
	}
	s.applyOptions(z, &opts)
	return nil
}

// applyOptions installs the reloadable options and invalidates reply templates.
func (s *Server) applyOptions(z *zone, opts *Options) {
	s.handler.zone.Store(z)
	s.handler.limiter.Set(opts.Rate)
	s.handler.updates.Store(&opts.Updates)
	s.proxies.Store(&opts.Proxies)
	if len(opts.Cookies) > 0 { // otherwise keep the current secrets
		s.handler.cookies.Store(&opts.Cookies)
	}
	s.handler.renewal.Store(0)
	s.handler.epoch.Add(1)
}

// Bind opens all sockets, or none on error. Run calls it if necessary; call it first to learn the
// addresses or detect errors early. The kernel queues queries until Run starts.
func (s *Server) Bind(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		return ErrKilled
	}
	if s.sockets != nil {
		return nil
	}
	if len(s.opts.Listen) == 0 {
		return errors.New("DNS server: no address to listen on")
	}
	var sockets []socket
	for _, address := range s.opts.Listen {
		bound, err := s.bindAddress(ctx, address)
		sockets = append(sockets, bound...)
		if err != nil {
			for _, other := range sockets {
				other.close()
			}
			return err
		}
	}
	s.sockets = sockets
	return nil
}

// bindAddress opens one listen address. If a wildcard's port is in use, as by a stub resolver on a loopback address, it
// opens the machine's other addresses instead. It returns the open sockets even if it fails.
func (s *Server) bindAddress(ctx context.Context, address string) (sockets []socket, err error) {
	want, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, fmt.Errorf("listen address %q: %w", address, err)
	}
	bound, err := s.bindBoth(ctx, want)
	if err == nil {
		return []socket{bound}, nil
	}
	if !want.Addr().IsUnspecified() || !errors.Is(err, syscall.EADDRINUSE) {
		return nil, err
	}
	own := slices.DeleteFunc(machineAddresses(), func(a netip.Addr) bool { return a.Is4() != want.Addr().Is4() })
	if optional := want.Addr().Is6() && len(s.opts.Listen) > 1; len(own) == 0 && !optional { // many machines have only ::1
		return nil, err
	}
	for _, a := range own {
		if bound, err = s.bindBoth(ctx, netip.AddrPortFrom(a, want.Port())); err != nil {
			return sockets, err
		}
		sockets = append(sockets, bound)
	}
	s.log.Warn("another process uses the DNS port; listening on the machine's current addresses instead of the wildcard", "wildcard", want, "addresses", own)
	return sockets, nil
}

// machineAddresses returns this machine's addresses, except loopback and link-local ones. Tests replace it.
var machineAddresses = func() (all []netip.Addr) {
	found, _ := net.InterfaceAddrs() // without them, the wildcard's error is reported
	for _, a := range found {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr())
		}
	}
	return all
}

// bindBoth opens one address over UDP and TCP. With port 0 it retries, because a free UDP port may
// be in use for TCP.
func (s *Server) bindBoth(ctx context.Context, want netip.AddrPort) (socket, error) {
	//  attempts is the number of ports to try, which is ample unless the host is out of ports.
	const attempts = 32
	for attempt := 1; ; attempt++ {
		bound, err := s.bindOnce(ctx, want)
		if err == nil || want.Port() != 0 || attempt == attempts || !errors.Is(err, syscall.EADDRINUSE) {
			return bound, err
		}
	}
}

func (s *Server) bindOnce(ctx context.Context, want netip.AddrPort) (socket, error) {
	family := "4"
	if want.Addr().Is6() {
		family = "6"
	}
	listenStream := s.opts.ListenStream
	if listenStream == nil {
		listenStream = new(net.ListenConfig).Listen
	}
	packets, err := s.listenUDP(ctx, want)
	if err != nil {
		return socket{}, fmt.Errorf("listen for DNS on %s over UDP (choose another address, or stop the process using it): %w", want, err)
	}
	bound := socket{addr: netip.AddrPortFrom(want.Addr(), packets[0].Port()), packets: packets}
	at := bound.addr
	listener, err := listenStream(ctx, "tcp"+family, at.String())
	if err != nil {
		bound.close()
		return socket{}, fmt.Errorf("listen for DNS on %s over TCP (choose another address, or stop the process using it): %w", at, err)
	}
	bound.listener = listener
	return bound, nil
}

// close closes both sockets.
func (k socket) close() {
	for _, packets := range k.packets {
		_ = packets.Close()
	}
	if k.listener != nil {
		_ = k.listener.Close()
	}
}

// Addrs returns the bound addresses in the order of Options.Listen, with actual ports in place of
// port 0. It returns none before Bind.
func (s *Server) Addrs() []netip.AddrPort {
	s.mu.Lock()
	defer s.mu.Unlock()
	addrs := make([]netip.AddrPort, len(s.sockets))
	for i, socket := range s.sockets {
		addrs[i] = socket.addr
	}
	return addrs
}

// Run serves until ctx is canceled, answers the queries already read, and waits for its goroutines.
// It returns an error if the sockets cannot be opened, and ErrKilled after Kill. It may be called
// only once.
func (s *Server) Run(ctx context.Context) error {
	if err := s.Bind(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	if s.running {
		s.mu.Unlock()
		return errors.New("DNS server: Run was called twice")
	}
	s.running = true
	sockets := s.sockets
	s.mu.Unlock()

	serving, cancel := context.WithCancel(ctx)
	defer cancel()
	var children sync.WaitGroup
	if s.handler.tap != nil {
		children.Go(func() { s.handler.tap.Run(serving) })
	}
	for _, socket := range sockets {
		for shard := range s.limits.UDPWorkers {
			children.Go(func() { s.udpWorker(serving, socket.packets[shard%len(socket.packets)], shard) })
		}
		children.Go(func() { s.serveTCP(serving, socket.listener, overTCP) })
		s.log.Info("serving DNS", "address", socket.addr, "zone", s.handler.zone.Load().name)
	}
	var err error
	select {
	case <-ctx.Done():
	case <-s.killed:
		err = ErrKilled
	}
	cancel()
	s.stop(sockets)
	close(s.done)
	children.Wait()
	s.background.Wait()
	for _, socket := range sockets {
		socket.close()
	}
	s.log.Info("stopped serving DNS", "zone", s.handler.zone.Load().name)
	return err
}

// Answer returns the reply to a query received over HTTPS (RFC 8484), or nil if it is dropped.
func (s *Server) Answer(query []byte, client netip.Addr) []byte {
	start := time.Now()
	reply := s.handler.handle(nil, query, client, overHTTPS)
	s.metrics.observeDuration(overHTTPS, start, 1)
	s.delayReply()
	return reply
}

// proxied reports whether addr is in Options.Proxies.
func (s *Server) proxied(addr netip.Addr) bool {
	proxies := *s.proxies.Load()
	return len(proxies) > 0 && slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(addr.Unmap()) })
}

// stop interrupts all reads. Queries that were already read are still answered.
func (s *Server) stop(sockets []socket) {
	s.stopping.Store(true)
	past := time.Unix(1, 0)
	for _, socket := range sockets {
		_ = socket.listener.Close()
		for _, packets := range socket.packets {
			if packets.SetReadDeadline(past) != nil {
				_ = packets.Close()
			}
		}
	}
	s.conns.stop(func(conn net.Conn) {
		if conn.SetReadDeadline(past) != nil {
			_ = conn.Close()
		}
	})
}

func (s *Server) stopped() bool { return s.stopping.Load() }

// Kill closes every socket immediately, simulating a crash. Run then returns ErrKilled.
func (s *Server) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		return
	}
	s.dead = true
	s.stopping.Store(true)
	for _, socket := range s.sockets {
		socket.close()
	}
	s.conns.stop(func(conn net.Conn) { _ = conn.Close() })
	close(s.killed)
}
