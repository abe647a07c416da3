package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// delegate implements memberlist's callbacks. They run on memberlist's goroutines, so they
// copy and enqueue their input without blocking.
type delegate Node

// NodeMeta implements memberlist.Delegate. Peers use the signed metadata to authenticate this
// member and choose which records to send to it.
func (d *delegate) NodeMeta(limit int) []byte {
	meta, err := signMeta(d.identity.Load(), d.opts.Name, d.addr)
	if err != nil {
		d.log.Error("failed to build member metadata", "err", err)
		return nil
	}
	b, err := wire.EncodeMeta(meta)
	if err != nil || len(b) > limit {
		d.log.Error("failed to build member metadata", "bytes", len(b), "limit", limit, "err", err)
		return nil
	}
	return b
}

// NotifyMsg implements memberlist.Delegate. It queues a copy of m, since memberlist reuses the
// buffer.
func (d *delegate) NotifyMsg(m []byte) {
	if len(m) > 0 && !offer(d.inbox, inbound{message: slices.Clone(m), at: d.now()}) {
		d.metrics.dropped.WithLabelValues("inbox").Inc()
	}
}

// GetBroadcasts implements memberlist.Delegate. It returns the records for the next packet.
func (d *delegate) GetBroadcasts(overhead, limit int) [][]byte {
	members := d.members.count()
	d.broadcasts.mu.Lock()
	passed := d.broadcasts.queue.Take(d.now(), members, overhead+1+wire.HeldOverhead, limit)
	d.broadcasts.mu.Unlock()
	var out [][]byte
	for _, p := range passed {
		out = append(out, encodeRelayed(p.Raw, p.Age))
	}
	d.metrics.relayed.Add(float64(len(out)))
	return out
}

// LocalState implements memberlist.Delegate. It returns the local state for a
// push/pull, memberlist's periodic full exchange between two members.
func (d *delegate) LocalState(bool) []byte {
	n := (*Node)(d)
	return n.encodeState(n.localState())
}

func (n *Node) localState() *wire.State {
	state := n.store.state(n.cert(), n.opts.Roots.RevokedLists(), n.now(), wire.MaxState, inPushPull)
	state.Whole = n.opts.role() == RoleDirector && n.Complete()
	return state
}

// encodeState logs a failure and returns nil.
func (n *Node) encodeState(state *wire.State) []byte {
	b, err := wire.EncodeState(state)
	if err != nil {
		n.log.Error("failed to encode state for a full sync (push/pull)", "err", err)
		return nil
	}
	return b
}

// MergeRemoteState implements memberlist.Delegate. It queues a peer's push/pull state.
func (d *delegate) MergeRemoteState(state []byte, _ bool) {
	if len(state) > 0 && !offer(d.states, inbound{message: slices.Clone(state), at: d.now()}) {
		d.metrics.dropped.WithLabelValues("states").Inc()
	}
}

// NotifyConflict implements memberlist.ConflictDelegate. It logs a duplicate name at most once
// a minute. The second process cannot join until the first is gone, but its records are
// accepted: it may be the same member restarted at a new address.
func (d *delegate) NotifyConflict(first, second *memberlist.Node) {
	d.members.mu.Lock()
	e, now := d.members.byName[first.Name], d.now()
	silent := e == nil || now.Sub(e.conflictLogged) < time.Minute
	if !silent {
		e.conflictLogged = now
	}
	d.members.mu.Unlock()
	if silent {
		return
	}
	if first.Name == d.opts.Name { // peers already know the other process by this name
		first, second = second, first
	}
	d.log.Warn("duplicate member name: the second process cannot join until the first is gone; give each a unique name",
		"name", first.Name, "first", addrOf(first), "second", addrOf(second))
}
