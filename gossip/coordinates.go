package gossip

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/mesh"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// rttCache caches the region-to-region RTTs.
type rttCache struct {
	mu      sync.Mutex
	all     []core.Trip
	expires time.Time
}

// rttCacheTTL is how long the computed RTTs are reused. The coordinate records from which they are
// computed rarely change.
const rttCacheTTL = time.Second

// Trips returns the RTTs between all regions that have published coordinates, as computed by
// [mesh.Trips]. The order is deterministic. Callers must not modify the slice.
func (n *Node) Trips() []core.Trip {
	now := n.now()
	n.rtts.mu.Lock()
	defer n.rtts.mu.Unlock()
	if !now.Before(n.rtts.expires) {
		n.rtts.all, n.rtts.expires = mesh.Trips(n.store.coords()), now.Add(rttCacheTTL)
	}
	return n.rtts.all
}

// coords returns the coordinate records published by agents.
func (s *store) coords() (out []mesh.Said) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, r := range s.records {
		if k.kind == wire.Kind_COORD && k.role == fleet.RoleRegion {
			if c := payloadOf(r.raw, wire.DecodeCoord); c != nil {
				out = append(out, mesh.Said{Region: core.RegionID(r.signer.name), Coord: c})
			}
		}
	}
	return out
}

// newMesh creates the loop that measures and publishes this member's RTTs.
func (n *Node) newMesh() *mesh.Mesh {
	return mesh.New(mesh.Options{
		Name: n.opts.Name, Ping: n.ping, Now: n.now, Log: n.log,
		Place: func() *core.Location {
			if r := n.store.get(statusKey(n.opts.Name)); r != nil && r.status != nil {
				return &r.status.Location
			}
			return nil
		},
		Peers: func() (out []mesh.Peer) {
			n.members.filter(func(e *member) bool {
				if e.State == MemberAlive && e.verified && e.Name != n.opts.Name {
					out = append(out, mesh.Peer{Name: e.Name, Region: e.Region})
				}
				return false
			})
			return out
		},
		Coord: func(p mesh.Peer) *wire.Coord {
			role := RoleAgent
			if p.Region == "" {
				role = RoleDirector
			}
			return payloadOf(n.store.raw(recordKey{role: role.certRole(), kind: wire.Kind_COORD, origin: p.Name}), wire.DecodeCoord)
		},
		Say: func(c *wire.Coord) error {
			payload, err := wire.EncodeCoord(c)
			if err != nil {
				return err
			}
			return n.Publish(Record{Kind: wire.Kind_COORD, Payload: payload})
		},
	})
}

// ping measures the RTT to a member. memberlist's Ping cannot be canceled, so its goroutine
// may outlive ctx by one probe timeout.
func (n *Node) ping(ctx context.Context, name string) (time.Duration, error) {
	to := n.members.find(name)
	if to == nil {
		return 0, fmt.Errorf("member %s is no longer alive", name)
	}
	type answer struct {
		rtt time.Duration
		err error
	}
	answers := make(chan answer, 1)
	go func() {
		rtt, err := n.ml.Load().Ping(to.Name, &net.UDPAddr{IP: to.Addr, Port: int(to.Port)})
		answers <- answer{rtt, err}
	}()
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case a := <-answers:
		return a.rtt, a.err
	}
}
