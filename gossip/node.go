package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/lane"
	"github.com/rhumb-lb/rhumb/gossip/rejoin"
	"github.com/rhumb-lb/rhumb/gossip/relay"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// maxInbox is how many messages wait to be worked through: 2 s of statuses of
	// 200 members.
	maxInbox = 1024
	// maxStates is how many push/pull states wait, each up to 1 MiB.
	maxStates = 8
	// maxRecords is how many records wait for OnRecord.
	maxRecords = 256
	// maxBack is how many directors wait to be exchanged state with: all of a fleet's.
	maxBack = 16
	// leaveTimeout bounds the goodbye, which takes a gossip interval or two.
	leaveTimeout = 2 * time.Second
)

// Node is this process's membership in the fleet.
type Node struct {
	opts      Options
	now       func() time.Time
	log       *slog.Logger
	metrics   *metrics
	epochs    EpochStore
	transport memberlist.NodeAwareTransport
	addr      netip.AddrPort // as advertised

	identity atomic.Pointer[fleet.Identity]
	renewed  chan *fleet.Identity
	keys     *ring.Holder
	box      *ring.Box
	save     atomic.Pointer[func(ring.Ring) error]

	members *members
	store   *store
	trips   trips
	door    *sockets.Door
	own     publisher
	lanes   *lanes
	links   *uplink.Hub
	relays  relays
	large   atomic.Bool // a record was too large for a packet

	// From when on Synced and Complete hold; nil before the first status.
	syncedAt, completeAt atomic.Pointer[time.Time]

	inbox   chan inbound
	states  chan inbound
	records chan Received
	changes chan struct{}
	back    chan netip.AddrPort // of directors that were cut off

	ml      atomic.Pointer[memberlist.Memberlist] // nil before Run
	running atomic.Bool
	killed  chan struct{}
	kill    sync.Once
}

// New checks the options, takes the next epoch and binds the sockets, so that a
// wrong setting or a taken port shows here and Addrs is known; nothing is sent or
// received before Run. A node that is not run must be killed.
func New(o Options) (*Node, error) {
	n := &Node{
		opts: o, now: o.Now, log: o.Logger, metrics: newMetrics(), epochs: o.Epochs,
		store: newStore(),
		inbox: make(chan inbound, maxInbox), states: make(chan inbound, maxStates),
		records: make(chan Received, maxRecords), changes: make(chan struct{}, 1), back: make(chan netip.AddrPort, maxBack),
		killed: make(chan struct{}), renewed: make(chan *fleet.Identity, 1),
	}
	if n.now == nil {
		n.now = time.Now
	}
	if n.log == nil {
		n.log = slog.New(slog.DiscardHandler)
	}
	n.log = n.log.With("component", "gossip", "member", o.Name)
	if n.epochs == nil {
		n.epochs = memoryEpochs{}
	}
	n.members = newMembers(n.now, n.known)
	n.store.aged, n.door = n.aged, sockets.NewDoor()
	n.own.records, n.own.kick = map[slot]Record{}, make(chan struct{}, 1)
	n.lanes = &lanes{open: map[string]*lane.Lane{}, send: n.sendStream, dropped: n.metrics.dropped.WithLabelValues("stream").Inc, failed: n.streamFailed}
	n.links = n.newLinks()
	n.relays.queue = relay.New(relay.Limits{Retransmit: relayTimes, MaxSize: maxRelayed, MaxCount: maxRelays})
	if err := n.open(); err != nil {
		return nil, fmt.Errorf("gossip member %q: %w", o.Name, err)
	}
	return n, nil
}

// open does what of New can fail.
func (n *Node) open() error {
	if err := n.opts.check(n.now()); err != nil {
		return err
	}
	registry := n.opts.Registry
	if registry == nil {
		registry = prometheus.NewRegistry()
	}
	if err := n.register(registry); err != nil {
		return err
	}
	n.identity.Store(n.opts.Identity)
	n.save.Store(&n.opts.SaveKeys)
	n.keys = ring.NewHolder(ringOf(n.opts.Keys))
	var err error
	if n.box, err = ring.NewBox(); err != nil {
		return err
	}
	if err := n.firstEpoch(); err != nil {
		return err
	}
	n.store.addCert(n.opts.Identity.Cert)
	for _, list := range slices.Concat(n.opts.Revoked, n.opts.Memory.Revoked) {
		if err := n.Revoke(list); err != nil {
			n.log.Warn("ignoring invalid certificate revocation list", "err", err)
		}
	}
	n.restore(n.opts.Memory)
	if n.transport = n.opts.Transport; n.transport == nil {
		s, err := sockets.Bind(sockets.Options{Bind: n.opts.Bind, Advertise: n.opts.Advertise, Impair: n.opts.Impair, Allowed: n.opts.Allowed, Secure: n.accepts(), Count: n.metrics.passed})
		if err != nil {
			return err
		}
		n.transport = s
	}
	ip, port, err := n.transport.FinalAdvertiseAddr("", 0)
	if err != nil {
		return errors.Join(fmt.Errorf("determine advertise address: %w", err), n.transport.Shutdown())
	}
	addr, _ := netip.AddrFromSlice(ip)
	n.addr = netip.AddrPortFrom(addr.Unmap(), uint16(port))
	if a := n.opts.Allowed; len(a) > 0 && !slices.ContainsFunc(a, func(p netip.Prefix) bool { return p.Contains(n.addr.Addr()) }) {
		return errors.Join(fmt.Errorf("gossip.allow %v must include this member's own address %s", a, n.addr.Addr()), n.transport.Shutdown())
	}
	return nil
}

// Addrs are the addresses at which other members reach this one.
func (n *Node) Addrs() []netip.AddrPort { return []netip.AddrPort{n.addr} }

// Members lists all members that are known, this one among them, by name.
func (n *Node) Members() []Member { return n.members.all() }

// Heeds reports whether an audience has anybody in it besides this member.
func (n *Node) Heeds(to Audience) bool { return len(n.members.audience(n.opts.Name, to)) > 0 }

// Run takes part until ctx ends; then it says goodbye, leaves and closes the
// sockets. It returns when all that it started has ended, but for memberlist's
// own goroutines, which follow within a probe's time. It can be called once.
func (n *Node) Run(ctx context.Context) error {
	if !n.running.CompareAndSwap(false, true) {
		return fmt.Errorf("gossip member %q: Run called twice", n.opts.Name)
	}
	c := n.config()
	select {
	case <-n.killed:
		return nil
	default:
	}
	if s, ok := n.transport.(*sockets.Sockets); ok {
		s.Start()
	}
	ml, err := memberlist.Create(c)
	if err != nil {
		return errors.Join(fmt.Errorf("gossip member %q: start memberlist: %w", n.opts.Name, err), n.transport.Shutdown())
	}
	n.ml.Store(ml)
	epoch, _ := n.own.order()
	n.log.Info("gossip started", "addr", n.addr, "role", n.opts.role(), "epoch", epoch)

	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { n.newIntake().run(work) })
	wg.Go(func() { n.dispatch(work) })
	look := rejoin.New(rejoin.Options{
		Seeds: n.opts.Seeds, Members: n.members.sought(n.opts.Name), Back: n.back, Self: n.addr, Join: n.join, Now: n.now, Log: n.log,
		Alone: func() bool { return len(n.members.alive(n.opts.Name)) == 0 },
	})
	wg.Go(func() { look.Run(work) })
	wg.Go(func() { n.mesh().Run(work) })
	wg.Go(func() { n.watch(work) })
	wg.Go(func() { n.beat(work) })
	wg.Go(func() { n.renew(work) })
	wg.Go(func() { n.tend(work, c.Keyring) })
	wg.Go(func() { n.link(work) })
	select {
	case <-ctx.Done():
		n.leave(ml)
	case <-n.killed:
	}
	stop()
	err = ml.Shutdown()
	n.lanes.close()
	wg.Wait()
	n.log.Info("gossip stopped")
	if err != nil {
		return fmt.Errorf("gossip member %q: shut down: %w", n.opts.Name, err)
	}
	return nil
}

// leave says goodbye twice: signed, for those who would look for this member,
// and in memberlist's way, which ends its membership at once.
func (n *Node) leave(ml *memberlist.Memberlist) {
	if err := n.Publish(Record{Kind: wire.Kind_RECORD, Key: leaving}); err != nil {
		n.log.Warn("failed to publish leave record", "err", err)
	}
	n.links.Leave(leaveTimeout)
	if err := ml.Leave(leaveTimeout); err != nil {
		n.log.Info("failed to broadcast leave message", "err", err)
	}
}

// Kill closes the sockets at once, without a goodbye: what a crash looks like to
// the others. Run returns.
func (n *Node) Kill() {
	n.kill.Do(func() {
		close(n.killed)
		if err := n.transport.Shutdown(); err != nil {
			n.log.Debug("failed to close gossip sockets", "err", err)
		}
	})
}

// join exchanges state with whoever is at an address.
func (n *Node) join(a netip.AddrPort) error {
	_, err := n.ml.Load().Join([]string{a.String()})
	result := "ok"
	if err != nil {
		result = "failed"
	}
	n.metrics.joins.WithLabelValues(result).Inc()
	return err
}

// dispatch gives records to OnRecord.
func (n *Node) dispatch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-n.records:
			n.opts.OnRecord(r)
		}
	}
}
