package gossip

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// memberlistConfig returns memberlist's configuration. It differs from the LAN defaults as follows:
//   - Probes run every second with a 700 ms timeout, above any inter-region RTT plus jitter.
//     Failure detection takes 6 to 14 s, so nothing urgent depends on membership.
//   - Packets are limited to 1,200 bytes to fit tunnels and IPv6 paths.
//   - Gossip goes to 4 members every 100 ms with a retransmit multiplier of 8. A member suspected
//     of failure announces only once that it is alive, and peers that miss the message declare it
//     dead. With a multiplier of 4, a live member was declared dead in 10 of 150 test fleets of
//     twelve members at 10% packet loss.
//   - Push/pull runs every 20 s, and streams time out after 5 s.
//   - Dead members receive gossip for a minute. Their names can be reused from another address
//     after 10 s, as by a restarted pod.
//   - A long receive queue absorbs the burst of statuses after a pause.
//   - Encryption is enforced in both directions regardless of future defaults.
//   - Compression is off: LZW gains little and adds attack surface.
func (n *Node) memberlistConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name, c.Label, c.Transport = n.opts.Name, n.opts.Label, filteredTransport{n.transport, n.members.isBarred}
	c.ProbeInterval, c.ProbeTimeout, c.SuspicionMult = time.Second, 700*time.Millisecond, 4
	c.GossipInterval, c.GossipNodes, c.RetransmitMult = 100*time.Millisecond, 4, 8
	c.PushPullInterval, c.TCPTimeout = heartbeat.SyncEvery, 5*time.Second
	c.GossipToTheDeadTime, c.DeadNodeReclaimTime = time.Minute, 10*time.Second
	c.UDPBufferSize, c.HandoffQueueDepth, c.EnableCompression = packetSize, 4096, false
	if held := n.keys.Ring(); len(held) > 0 {
		c.Keyring, c.GossipVerifyIncoming, c.GossipVerifyOutgoing = new(memberlist.Keyring), true, true
		installKeys(c.Keyring, held.Packet(n.now()))
	}
	for _, p := range n.opts.Allowed {
		c.CIDRsAllowed = append(c.CIDRsAllowed, net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())})
	}
	// Protocol version N interoperates with N-1 and N+1.
	c.DelegateProtocolVersion = core.ProtocolVersion
	c.DelegateProtocolMin, c.DelegateProtocolMax = core.ProtocolVersion-1, core.ProtocolVersion+1
	c.Delegate, c.Conflict, c.Events, c.Alive = (*delegate)(n), (*delegate)(n), n.members, n.members
	c.Logger = slog.NewLogLogger(logHandler{n.log.Handler(), &logLimiter{last: map[string]time.Time{}}}, slog.LevelInfo)
	return c
}

// logHandler converts memberlist's "[LEVEL] memberlist: text" lines to slog records. Each
// error is logged at most once a minute, because any host can trigger one per packet.
type logHandler struct {
	slog.Handler
	limiter *logLimiter
}

// logLimiter tracks when each memberlist error was last logged.
type logLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// allow reports whether a message may be logged now and, if so, records the time.
func (c *logLimiter) allow(of string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return allowEvery(time.Minute, c.last, of, now)
}

const decryptFailure = "no installed keys could decrypt the message" // memberlist's error text

// levels maps memberlist's prefixes to log levels. Its warnings and errors are logged one level lower,
// because a single faulty peer or lost packet can cause them.
var levels = []struct {
	prefix string
	level  slog.Level
}{
	{"[DEBUG] ", slog.LevelDebug},
	{"[ERR] memberlist: Conflicting", slog.LevelDebug}, // logged by NotifyConflict
	{"[INFO] ", slog.LevelInfo},
	{"[WARN] ", slog.LevelInfo},
	{"[ERR] ", slog.LevelWarn},
	{"[ERROR] ", slog.LevelWarn},
}

// Enabled always returns true, because the level is known only after Handle parses the line.
func (h logHandler) Enabled(context.Context, slog.Level) bool { return true }

// Handle logs one line.
func (h logHandler) Handle(ctx context.Context, r slog.Record) error {
	for _, l := range levels {
		if rest, ok := strings.CutPrefix(r.Message, l.prefix); ok {
			r.Message, r.Level = rest, l.level
			break
		}
	}
	if !h.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	text := strings.TrimPrefix(r.Message, "memberlist: ")
	r.Message = "memberlist: " + text
	what, _, _ := strings.Cut(text, ": ")
	if _, from, other := strings.Cut(text, decryptFailure+" from="); other {
		what = decryptFailure
		r.Message = "failed to decrypt gossip message: the sender is outside the fleet, or one side missed a key rotation and needs the current gossip.key_file"
		r.Add("from", from)
	}
	if r.Level >= slog.LevelWarn && !h.limiter.allow(what, r.Time) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
