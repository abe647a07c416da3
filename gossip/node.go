package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/rejoin"
	"github.com/rhumb-lb/rhumb/gossip/relay"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/sendqueue"
	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

const (
	// maxInbox is the capacity of the incoming message queue, enough for the statuses that 200 members
	// send in 2 s.
	maxInbox = 1024
	// maxStates is the capacity of the push/pull queue. Each state is up to 1 MiB.
	maxStates = 8
	// maxRecords is the capacity of the OnRecord queue, enough for a director's spillover targets for all models.
	maxRecords = 4096
	// maxResyncs is the capacity of the queue of directors with which to exchange full state after a
	// partition. It is enough for all directors of a fleet.
	maxResyncs = 16
	// leaveTimeout bounds a graceful leave, which normally takes one or two gossip intervals.
	leaveTimeout = 2 * time.Second
)

// Node is the local member of a gossip cluster. Create it with [New].
type Node struct {
	intN         func(n int) int // source of jitter and peer selection; seeded in tests
	opts         Options
	now          func() time.Time
	log          *slog.Logger
	metrics      *metrics
	epochs       EpochStore
	guessedEpoch uint64 // the first epoch, if it came from the clock
	transport    memberlist.NodeAwareTransport
	addr         netip.AddrPort // as advertised

	identity atomic.Pointer[fleet.Identity]
	renewed  chan *fleet.Identity
	keys     *ring.Holder
	box      *ring.Box
	save     atomic.Pointer[func(ring.Ring) error]

	peers atomic.Pointer[peerOptions]

	keysReadOnly  atomic.Bool // current Options.KeysReadOnly
	keyFileMu     sync.Mutex
	keyFileChange keyFileChange // guarded by keyFileMu

	members    *members
	store      *store
	rosters    rosterStore
	rtts       rttCache
	listener   *sockets.Handoff
	operators  *sockets.Handoff
	jobs       *sockets.Handoff // opened by ServeJobs
	own        publisher
	sendQueues *sendQueues
	links      *uplink.Hub
	broadcasts broadcastQueue
	usage      usageExchange
	large      atomic.Bool // a record was too large for a packet

	changeStore changeStore
	changeSync  *changeSync

	// syncedAt and completeAt are the times at which Synced and Complete become
	// true. Both are nil before the first status arrives.
	syncedAt, completeAt atomic.Pointer[time.Time]

	lastPacket atomic.Pointer[memberlist.Packet] // nil on agents; see joinSender

	inbox   chan inbound
	states  chan inbound
	records chan Received
	changes chan struct{}
	resyncs chan netip.AddrPort // members to resync with after a partition or a restart

	ml      atomic.Pointer[memberlist.Memberlist] // nil before Run
	running atomic.Bool
	killed  chan struct{}
	kill    sync.Once
}

// New validates the options, advances the epoch and binds the sockets, so that configuration
// errors surface early and Addrs is available. No traffic flows before Run. Call Kill to
// release a node that is never run.
func New(o Options) (*Node, error) {
	n := &Node{
		opts: o, intN: rand.IntN, now: o.Now, metrics: newMetrics(), epochs: o.Epochs,
		store: newStore(), changeSync: newChangeSync(),
		inbox: make(chan inbound, maxInbox), states: make(chan inbound, maxStates),
		records: make(chan Received, maxRecords), changes: make(chan struct{}, 1), resyncs: make(chan netip.AddrPort, maxResyncs),
		killed: make(chan struct{}), renewed: make(chan *fleet.Identity, 1),
	}
	if n.now == nil {
		n.now = time.Now
	}
	n.log = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "gossip", "member", o.Name)
	if n.epochs == nil {
		n.epochs = memoryEpochs{}
	}
	n.members = newMembers(n.now, n.validCert)
	n.store.observeAge, n.listener = n.observeAge, sockets.NewHandoff()
	n.operators = sockets.NewHandoff()
	n.operators.Open()
	n.jobs = sockets.NewHandoff()
	n.own.records, n.own.kick = map[recordKey]Record{}, make(chan struct{}, 1)
	n.sendQueues = &sendQueues{open: map[string]*sendqueue.Queue{}, send: n.sendStream, dropped: n.metrics.dropped.WithLabelValues("stream").Inc, log: n.log}
	n.links = n.newLinks()
	n.usage.inbox = make(chan usageMessage, maxUsageInbox)
	n.broadcasts.queue = relay.New(relay.Limits{Retransmit: retransmitMult, MaxSize: maxBroadcastSize, MaxCount: maxBroadcasts})
	if err := n.open(); err != nil {
		return nil, fmt.Errorf("gossip member %q: %w", o.Name, err)
	}
	return n, nil
}

// open performs the steps of New that can fail.
func (n *Node) open() error {
	if err := n.opts.Check(n.now()); err != nil {
		return err
	}
	if err := n.register(cmp.Or(n.opts.Registry, prometheus.NewRegistry())); err != nil {
		return err
	}
	n.identity.Store(n.opts.Identity)
	n.save.Store(&n.opts.SaveKeys)
	n.peers.Store(n.opts.peers())
	n.keysReadOnly.Store(n.opts.KeysReadOnly)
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
	n.loadChanges()
	if n.opts.ChangesFile == "" && !n.opts.RequireChanges {
		n.changeSync.catchUp()
	}
	if t := n.opts.Transport; t != nil {
		t.HandleTLS(n.tlsHandler())
		n.transport = t
	} else {
		s, err := sockets.Bind(sockets.Options{Bind: n.opts.Bind, Advertise: n.opts.Advertise, Impair: n.opts.Impair, Allowed: n.opts.Allowed, Secure: n.tlsHandler(), Count: n.metrics.countBytes})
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

// Addrs returns the advertised addresses.
func (n *Node) Addrs() []netip.AddrPort { return []netip.AddrPort{n.addr} }

// Members returns all known members, including this one, sorted by name.
func (n *Node) Members() []Member { return n.members.all() }

// Heeds reports whether a record sent to the audience would reach any member
// other than this one.
func (n *Node) Heeds(to Audience) bool { return len(n.members.audience(n.opts.Name, to)) > 0 }

// Run joins the cluster and runs until ctx is canceled, then leaves and closes the sockets. It
// waits for its own goroutines but not for those of memberlist, which exit within one probe
// interval. Run may be called only once.
func (n *Node) Run(ctx context.Context) error {
	if !n.running.CompareAndSwap(false, true) {
		return fmt.Errorf("gossip member %q: Run called twice", n.opts.Name)
	}
	c := n.memberlistConfig()
	senders := senderTransport{n.transport, make(chan *memberlist.Packet), &n.lastPacket}
	if n.opts.role() == RoleDirector {
		c.Transport = filteredTransport{senders, n.members.isBarred}
	}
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
	epoch, _ := n.own.currentVersion()
	n.log.Info("gossip started", "addr", n.addr, "role", n.opts.role(), "epoch", epoch)

	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { n.newReceiver().run(work) })
	if n.opts.role() == RoleDirector {
		wg.Go(func() { senders.forward(work) })
	}
	wg.Go(func() { n.dispatch(work) })
	look := rejoin.New(rejoin.Options{
		Seeds: n.seeds, Members: n.rejoinAddrs, Back: n.resyncs, Self: n.addr, Join: n.join, Now: n.now, Log: n.log,
		Alone: func() bool { return len(n.members.alive(n.opts.Name)) == 0 },
	})
	wg.Go(func() { look.Run(work) })
	wg.Go(func() { n.newMesh().Run(work) })
	wg.Go(func() { n.pollViews(work) })
	wg.Go(func() { n.reportLoop(work) })
	wg.Go(func() { n.heartbeatLoop(work) })
	wg.Go(func() { n.renewLoop(work) })
	wg.Go(func() { n.keyLoop(work, c.Keyring) })
	wg.Go(func() { n.linkLoop(work) })
	wg.Go(func() { n.usageLoop(work) })
	wg.Go(func() { n.changeSyncLoop(work, look.Reached) })
	wg.Go(func() { n.saveChangesLoop(work) })
	select {
	case <-ctx.Done():
		n.reportAllUsage() // the last requests may have ended since the previous report
		n.leave(ml)
	case <-n.killed:
	}
	stop()
	err = ml.Shutdown()
	n.sendQueues.close()
	wg.Wait()
	n.log.Info("gossip stopped")
	if err != nil {
		return fmt.Errorf("gossip member %q: shut down: %w", n.opts.Name, err)
	}
	return nil
}

// leave publishes a signed leave record, which stops peers from trying to rejoin this member,
// and then leaves memberlist.
func (n *Node) leave(ml *memberlist.Memberlist) {
	if err := n.Publish(Record{Kind: wire.Kind_RECORD, Key: leaveKey}); err != nil {
		n.log.Warn("failed to publish leave record", "err", err)
	}
	n.links.Leave(leaveTimeout)
	if err := ml.Leave(leaveTimeout); err != nil {
		n.log.Info("failed to broadcast leave message", "err", err)
	}
}

// Kill closes the sockets without leaving, which peers see as a crash. It makes Run return.
func (n *Node) Kill() {
	n.kill.Do(func() {
		close(n.killed)
		if err := n.transport.Shutdown(); err != nil {
			n.log.Debug("failed to close gossip sockets", "err", err)
		}
	})
}

// join performs a push/pull with the member at a.
func (n *Node) join(a netip.AddrPort) error {
	_, err := n.ml.Load().Join([]string{a.String()})
	result := "ok"
	if err != nil {
		result = "failed"
	}
	n.metrics.joins.WithLabelValues(result).Inc()
	return err
}

// dispatch delivers queued records to OnRecord.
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
