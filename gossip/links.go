package gossip

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
)

// Serve gives the TLS connections on which members of a role ask this agent something, on
// the port of gossip. Nobody asks on a transport that is not sockets. It is called before
// Run.
func (n *Node) Serve(role fleet.Role) net.Listener {
	return tls.NewListener(n.door.Open(), fleet.Mutual(n.Identity, n.opts.Roots, n.now, func(c *fleet.Cert) error {
		if c.Role != role {
			return fmt.Errorf("%w: %s %q is not authorized to query this agent", fleet.ErrRefused, c.Role, c.Name)
		}
		return nil
	}))
}

// accepts is who takes the TLS streams that others open: an agent those that ask it something,
// a director those of agents that it can't reach.
func (n *Node) accepts() func(net.Conn) {
	if n.opts.role() == RoleAgent {
		return n.door.Take
	}
	return n.links.Accept
}

// askTimeout bounds all that is asked on one connection.
const askTimeout = 10 * time.Second

// Dial opens a TLS connection to a member that serves them, to ask it something. It lasts
// for ten seconds.
func (n *Node) Dial(ctx context.Context, member string) (net.Conn, error) {
	to := n.members.find(member)
	if to == nil {
		return nil, fmt.Errorf("dial %s: no live member has this name", member)
	}
	var raw net.Conn
	var err error
	if to.Addr == nil { // who can't be connected to does that itself
		raw, err = n.links.Call(ctx, member)
	} else {
		raw, err = n.transport.DialAddressTimeout(to.FullAddress(), askTimeout)
	}
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", member, err)
	}
	c := tls.Client(raw, fleet.Mutual(n.Identity, n.opts.Roots, n.now, func(c *fleet.Cert) error {
		if !c.Owns(member) {
			return fmt.Errorf("%w: peer presented the certificate of %s %q", fleet.ErrRefused, c.Role, c.Name)
		}
		return nil
	}))
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("dial %s: %w", member, err), c.Close())
	}
	return c, nil
}

// newLinks has the TLS streams by which this member speaks with those that can't be reached
// otherwise. They are members to it as all others are.
func (n *Node) newLinks() *uplink.Hub {
	return uplink.New(uplink.Options{
		Name: n.opts.Name, Identity: n.Identity, Roots: n.opts.Roots, Now: n.now, Log: n.log,
		Opened: func(p uplink.Peer) {
			n.store.addCert(p.Cert)
			n.members.link(p)
			n.exchange(p.Name)
		},
		Closed: func(name string) {
			if slices.Contains(n.members.linked(), name) {
				n.members.NotifyLeave(&memberlist.Node{Name: name})
			}
		},
		Take: (*delegate)(n).NotifyMsg, Serve: n.door.Take,
	})
}

// exchangeEvery is how often both ends of a link tell each other all that they hold, as
// push/pull does for members.
const exchangeEvery = 20 * time.Second

// link keeps the links to directors, and says over every link all that is held now and then,
// until ctx ends.
func (n *Node) link(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer n.links.Close()
	for _, address := range n.opts.Links {
		wg.Go(func() { n.links.Keep(ctx, address, n.dial) })
	}
	for pause(ctx, exchangeEvery) {
		for _, m := range n.members.linked() {
			n.exchange(m)
		}
	}
}

// exchange says over a link all that is held.
func (n *Node) exchange(name string) {
	n.links.Put(name, "state", message(typeState, (*delegate)(n).LocalState(false)))
}

// dial connects to one of the addresses of a name.
func (n *Node) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	at := found[rand.IntN(len(found))].Unmap()
	return n.transport.DialTimeout(net.JoinHostPort(at.String(), port), 5*time.Second)
}
