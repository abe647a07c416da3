package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// delegate is what memberlist calls. Its methods run on memberlist's goroutines:
// they copy, hand over and return.
type delegate Node

// NodeMeta is what members know of this one before any record: whom to send to.
func (d *delegate) NodeMeta(limit int) []byte {
	meta, err := introduce(d.identity.Load(), d.opts.Name, d.addr)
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

// NotifyMsg hands over one of our messages, whose bytes are memberlist's.
func (d *delegate) NotifyMsg(m []byte) {
	if len(m) == 0 {
		return
	}
	select {
	case d.inbox <- inbound{message: slices.Clone(m), at: d.now()}:
	default:
		d.metrics.dropped.WithLabelValues("inbox").Inc()
	}
}

// GetBroadcasts gives what is passed on in the next packet.
func (d *delegate) GetBroadcasts(overhead, limit int) [][]byte {
	members := d.members.count()
	d.relays.mu.Lock()
	passed := d.relays.queue.Take(d.now(), members, overhead+1+wire.HeldOverhead, limit)
	d.relays.mu.Unlock()
	var out [][]byte
	for _, p := range passed {
		b, err := encodeHeld(p.Raw, p.Age)
		if err != nil {
			d.log.Error("failed to encode broadcast record", "err", err)
			continue
		}
		out = append(out, b)
	}
	d.metrics.relayed.Add(float64(len(out)))
	return out
}

// LocalState is this side of a push/pull.
func (d *delegate) LocalState(bool) []byte {
	state := d.store.state(d.identity.Load().Cert, d.opts.Roots.RevokedLists(), d.now(), wire.MaxState, lasting)
	state.Whole = d.opts.role() == RoleDirector && (*Node)(d).Complete()
	b, err := wire.EncodeState(state)
	if err != nil {
		d.log.Error("failed to encode push/pull state", "err", err)
		return nil
	}
	return b
}

// MergeRemoteState hands over the other side of a push/pull.
func (d *delegate) MergeRemoteState(state []byte, _ bool) {
	if len(state) == 0 {
		return
	}
	select {
	case d.states <- inbound{message: slices.Clone(state), at: d.now()}:
	default:
		d.metrics.dropped.WithLabelValues("states").Inc()
	}
}

// NotifyConflict says that two processes have one name, once a minute. The second is no member
// until the first is gone, though it is believed: it may be the same one, back at another address.
func (d *delegate) NotifyConflict(first, second *memberlist.Node) {
	d.members.mu.Lock()
	e, now := d.members.byName[first.Name], d.now()
	silent := e == nil || now.Sub(e.rival) < time.Minute
	if !silent {
		e.rival = now
	}
	d.members.mu.Unlock()
	if silent {
		return
	}
	if first.Name == d.opts.Name { // the others know another one
		first, second = second, first
	}
	d.log.Warn("duplicate member name: the second process cannot join until the first is gone; give each a unique name",
		"name", first.Name, "first", addrOf(first), "second", addrOf(second))
}
