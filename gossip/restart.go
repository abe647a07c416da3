package gossip

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/heartbeat"
)

const (
	// joinSenderInterval is the minimum interval between two joins by [receiver.joinSender].
	joinSenderInterval = heartbeat.Every / 2

	// restartGrace replaces [heartbeat.SyncGrace] for a director that the fleet knew before it started. It omits the
	// second that agents need to learn of a new member.
	restartGrace = heartbeat.SyncGrace - time.Second

	// restartWindow is how long after a director has left it is expected back. It covers the replacement of a pod.
	restartWindow = 5 * time.Minute
)

// senderTransport remembers the source of the latest packet, which memberlist does not pass to its delegate.
type senderTransport struct {
	memberlist.NodeAwareTransport
	packets chan *memberlist.Packet
	latest  *atomic.Pointer[memberlist.Packet]
}

// PacketCh implements memberlist.Transport.
func (t senderTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// forward passes packets to memberlist until ctx is canceled.
func (t senderTransport) forward(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-t.NodeAwareTransport.PacketCh():
			t.latest.Store(p)
			select {
			case <-ctx.Done():
				return
			case t.packets <- p:
			}
		}
	}
}

// joinSender is called when a status arrives from an agent that is not a member. If this director has not yet synced,
// it has restarted without state, and the agents have not noticed because it answers their pings. It would learn of
// them only at their next push/pull, up to 20 s later, so it joins the sender of the latest packet instead.
//
// That packet may not be the status, and its source may be forged. A wrong guess costs one connection attempt.
func (i *receiver) joinSender(now time.Time) {
	packet := i.lastPacket.Load()
	if packet == nil || i.Synced() || now.Sub(i.senderJoined) < joinSenderInterval {
		return
	}
	sender, err := netip.ParseAddrPort(packet.From.String())
	if err != nil {
		return
	}
	i.senderJoined = now
	if len(i.members.alive(i.opts.Name)) == 0 {
		i.syncGrace = restartGrace
	}
	i.requestJoin(netip.AddrPortFrom(sender.Addr().Unmap(), sender.Port()))
}

// joinRestarting tries to join the directors that have just left, which are probably restarting. Nothing is sent to
// them, so one that returns without state or seeds would wait up to 18 s for an agent to try its seeds again. Agents
// leave this to a live director if there is one.
func (i *receiver) joinRestarting(now time.Time) {
	liveDirectors := i.members.filter(func(e *member) bool { return e.Role == RoleDirector && e.State == MemberAlive })
	if i.opts.role() == RoleAgent && len(liveDirectors) > 0 {
		return
	}
	restarting := i.members.filter(func(e *member) bool {
		return e.Role == RoleDirector && e.State == MemberLeft && !e.Linked && e.Name != i.opts.Name && now.Sub(e.Since) < restartWindow
	})
	for _, node := range restarting {
		i.requestJoin(addrOf(node))
	}
}

// requestJoin makes the rejoin loop join an address at once, unless its queue is full.
func (n *Node) requestJoin(addr netip.AddrPort) { offer(n.resyncs, addr) }
