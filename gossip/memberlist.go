package gossip

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/regions"
)

// config is memberlist's configuration. Where it differs from memberlist's LAN
// defaults:
//   - one probe a second with 700 ms for the answer, above the round trip
//     between any two regions with room for jitter; a death is known in 6 to 14 s,
//     which is why nothing urgent waits for membership;
//   - packets of 1,200 bytes, which pass every tunnel and IPv6 path;
//   - gossip to 4 members each 100 ms, for news of members only, which are rare, and 8
//     retransmissions: a suspect says only once that it lives, and who misses it buries it
//     (with 4, in 10 of 150 fleets of twelve that lost a tenth of all packets);
//   - push/pull each 20 s, streams bounded to 5 s;
//   - the dead are told so for a minute, and their names can be used from another
//     address after 10 s (a restarted pod);
//   - a deep hand-off queue, for the burst of statuses after a pause;
//   - encryption both ways and from the first packet on, whatever the defaults become;
//   - no compression: LZW gains little here and widens what strangers can feed.
func (n *Node) config() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name, c.Label, c.Transport = n.opts.Name, n.opts.Label, gate{n.transport, n.members.isBarred}
	c.ProbeInterval, c.ProbeTimeout, c.SuspicionMult = time.Second, 700*time.Millisecond, 4
	c.GossipInterval, c.GossipNodes, c.RetransmitMult = 100*time.Millisecond, 4, 8
	c.PushPullInterval, c.TCPTimeout = 20*time.Second, 5*time.Second
	c.GossipToTheDeadTime, c.DeadNodeReclaimTime = time.Minute, 10*time.Second
	c.UDPBufferSize, c.HandoffQueueDepth, c.EnableCompression = packetSize, 4096, false
	if held := n.keys.Ring(); len(held) > 0 {
		c.Keyring, c.GossipVerifyIncoming, c.GossipVerifyOutgoing = new(memberlist.Keyring), true, true
		changeOver(c.Keyring, held.Packet(n.now()))
	}
	for _, p := range n.opts.Allowed {
		c.CIDRsAllowed = append(c.CIDRsAllowed, net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())})
	}
	// A member of delegate version N speaks with those of N-1 and N+1.
	c.DelegateProtocolVersion = regions.ProtocolVersion
	c.DelegateProtocolMin, c.DelegateProtocolMax = regions.ProtocolVersion-1, regions.ProtocolVersion+1
	c.Delegate, c.Conflict, c.Events, c.Alive = (*delegate)(n), (*delegate)(n), n.members, n.members
	c.Logger = slog.NewLogLogger(logHandler{n.log.Handler(), &complaints{}}, slog.LevelInfo)
	return c
}

// logHandler turns memberlist's lines, "[LEVEL] memberlist: text", into records
// of that level. What it calls an error is said once a minute, since any stranger can cause as
// many as there are packets.
type logHandler struct {
	slog.Handler
	said *complaints
}

// complaints are when memberlist last complained of what.
type complaints struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// news reports whether there was no such complaint for a minute.
func (c *complaints) news(of string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, again := c.last[of]; again && now.Sub(at) < time.Minute {
		return false
	}
	if c.last == nil || len(c.last) >= maxNotes {
		c.last = map[string]time.Time{}
	}
	c.last[of] = now
	return true
}

const otherKey = "no installed keys could decrypt the message" // in memberlist's words

// levels of memberlist's lines. It calls an error what one peer or one lost
// packet causes; to an operator that is at most worth a look.
var levels = []struct {
	prefix string
	level  slog.Level
}{
	{"[DEBUG] ", slog.LevelDebug},
	{"[ERR] memberlist: Conflicting", slog.LevelDebug}, // NotifyConflict says it
	{"[INFO] ", slog.LevelInfo},
	{"[WARN] ", slog.LevelInfo},
	{"[ERR] ", slog.LevelWarn},
	{"[ERROR] ", slog.LevelWarn},
}

// Enabled is decided by Handle, which knows the level.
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
	if _, from, other := strings.Cut(text, otherKey+" from="); other {
		what = otherKey
		r.Message = "failed to decrypt gossip message: the sender is outside the fleet, or one side missed a key rotation and needs the current gossip.key_file"
		r.Add("from", from)
	}
	if r.Level >= slog.LevelWarn && !h.said.news(what, r.Time) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
