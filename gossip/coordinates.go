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
	"github.com/rhumb-lb/rhumb/regions"
)

// trips are the distances between regions as they were last made out.
type trips struct {
	mu   sync.Mutex
	all  []regions.Trip
	till time.Time
}

// tripsEvery is how often they are made out anew: what they are made from changes rarely.
const tripsEvery = time.Second

// Trips are the round trips between all regions whose agents have said how far others are,
// in a fixed order, as [mesh.Trips] makes them out. The slice is shared: readers must not
// change it.
func (n *Node) Trips() []regions.Trip {
	now := n.now()
	n.trips.mu.Lock()
	defer n.trips.mu.Unlock()
	if !now.Before(n.trips.till) {
		n.trips.all, n.trips.till = mesh.Trips(n.store.coords()), now.Add(tripsEvery)
	}
	return n.trips.all
}

// coords are what agents say of their distances.
func (s *store) coords() (out []mesh.Said) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, r := range s.slots {
		if k.kind == wire.Kind_COORD && k.role == fleet.RoleRegion {
			if c := payloadOf(r.raw, wire.DecodeCoord); c != nil {
				out = append(out, mesh.Said{Region: regions.ID(r.by.name), Coord: c})
			}
		}
	}
	return out
}

// mesh is this member's part in finding out how far members are from each other.
func (n *Node) mesh() *mesh.Mesh {
	return mesh.New(mesh.Options{
		Name: n.opts.Name, Ping: n.ping, Now: n.now, Log: n.log,
		Place: func() *regions.Location {
			if r := n.store.get(statusSlot(n.opts.Name)); r != nil && r.status != nil {
				return &r.status.Location
			}
			return nil
		},
		Peers: func() (out []mesh.Peer) {
			n.members.pick(func(e *member) bool {
				if e.State == MemberAlive && e.proven && e.Name != n.opts.Name {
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
			return payloadOf(n.store.raw(slot{role: role.signs(), kind: wire.Kind_COORD, origin: p.Name}), wire.DecodeCoord)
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

// ping measures the round trip to a member. memberlist does not end early; its goroutine
// ends within a probe's time.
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
