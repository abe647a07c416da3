package gossip

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operatorport"
	"github.com/rhumb-lb/rhumb/gossip/uplink"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// Serve returns a listener for mutual TLS connections to this agent's gossip port from members
// with the given role. Call it before Run. A director can serve only other directors.
func (n *Node) Serve(role fleet.Role) net.Listener {
	switch {
	case n.opts.role() != RoleDirector:
		return n.requireRole(n.listener.Open(), role)
	case role == fleet.RoleDirector:
		return n.listener.Open() // the hub has authenticated them
	default:
		return n.listener // not open, so it accepts nothing
	}
}

// ServeOperators returns the listener for operators' mutual TLS connections to this member's gossip port.
func (n *Node) ServeOperators() net.Listener { return n.requireRole(n.operators, fleet.RoleOperator) }

// ServeJobs returns the listener for the mutual TLS connections of jobs to this member's gossip port. The caller must check
// each request with [Node.VerifyJob], so that a job learns why it is refused, and a connection does not outlast a revocation.
func (n *Node) ServeJobs() net.Listener {
	config := fleet.Mutual(n.Identity, n.opts.Roots, n.now, nil)
	config.VerifyConnection = nil
	return tls.NewListener(n.jobs.Open(), config)
}

// VerifyJob returns the certificate of the job at the other end of a connection, if that is valid now.
func (n *Node) VerifyJob(connection *tls.ConnectionState) (*fleet.Cert, error) {
	if connection == nil || len(connection.PeerCertificates) == 0 {
		return nil, fmt.Errorf("%w: no certificate", fleet.ErrRefused)
	}
	cert, err := n.opts.Roots.WithJobs().Verify(fleet.PeerDER(connection), n.now())
	if err == nil && !cert.Role.IsJob() {
		return nil, fmt.Errorf("%w: %s %q is not a job", fleet.ErrRefused, cert.Role, cert.Name)
	}
	return cert, err
}

func (n *Node) requireRole(l net.Listener, role fleet.Role) net.Listener {
	return tls.NewListener(l, fleet.Mutual(n.Identity, n.opts.Roots, n.now, func(c *fleet.Cert) error {
		if c.Role != role {
			return fmt.Errorf("%w: %s %q is not authorized to query this member", fleet.ErrRefused, c.Role, c.Name)
		}
		return nil
	}))
}

// tlsHandler returns the handler for incoming TLS connections. On an agent
// these are directors' queries; on a director they are links from agents that
// it cannot dial, and other directors' queries. Operators connect to both.
func (n *Node) tlsHandler() func(net.Conn) {
	if n.opts.role() == RoleAgent {
		return operatorport.Split(n.operators.Take, n.jobs.Take, n.listener.Take)
	}
	return operatorport.Split(n.operators.Take, n.jobs.Take, n.links.Accept)
}

// queryTimeout bounds the lifetime of a connection opened by Dial.
const queryTimeout = 10 * time.Second

// Dial opens a TLS connection to a member that has called [Node.Serve]. The connection has a
// ten-second deadline.
func (n *Node) Dial(ctx context.Context, member string) (net.Conn, error) {
	to := n.members.find(member)
	if to == nil {
		return nil, fmt.Errorf("dial %s: no member with this name is alive", member)
	}
	var raw net.Conn
	var err error
	if to.Addr == nil { // a linked agent cannot accept connections, so it dials back
		raw, err = n.links.Call(ctx, member)
	} else {
		raw, err = n.transport.DialTimeout(to.Address(), queryTimeout)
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

// newLinks creates the hub for links: persistent TLS streams to peers that are otherwise
// unreachable. Linked peers are added to the local member list.
func (n *Node) newLinks() *uplink.Hub {
	return uplink.New(uplink.Options{
		Name: n.opts.Name, Identity: n.Identity, Roots: n.opts.Roots, Now: n.now, Log: n.log,
		Opened: func(p uplink.Peer) {
			n.store.addCert(p.Cert)
			n.members.addLinked(p)
			n.sendLinkState(p.Name)
		},
		Closed: func(name string) {
			if slices.Contains(n.members.linked(), name) {
				n.members.NotifyLeave(&memberlist.Node{Name: name})
			}
		},
		Take: (*delegate)(n).NotifyMsg, Serve: n.listener.Take,
	})
}

// linkLoop keeps the links to directors open and periodically sends the state over every
// link, until ctx is canceled.
func (n *Node) linkLoop(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer n.links.Close()
	wg.Go(func() { n.syncLinks(ctx) })
	kept := map[string]context.CancelFunc{}
	unlinked := map[string]time.Time{}
	for range wakeup.Every(ctx, linkPoll) {
		wanted := n.wantedLinks(kept, unlinked)
		for address, stop := range kept {
			if !slices.Contains(wanted, address) {
				stop()
				delete(kept, address)
			}
		}
		for _, address := range wanted {
			if kept[address] == nil {
				keeping, stop := context.WithCancel(ctx)
				kept[address] = stop
				wg.Go(func() { n.links.Keep(keeping, address, n.dial) })
			}
		}
	}
}

const (
	// linkPoll is how often an agent compares its links with its options and the directors' addresses.
	linkPoll = time.Second
	// followAfter is how long a director may have no link before an agent tries the address that it announces. By then, a
	// configured link that reaches it at another address, as through a load balancer, has had two attempts.
	followAfter = 4 * time.Second
)

// wantedLinks returns the configured links and, for an agent that has any, the addresses of the directors that those do not
// reach. unlinked holds since when each director has had no link.
func (n *Node) wantedLinks(kept map[string]context.CancelFunc, unlinked map[string]time.Time) []string {
	wanted := slices.Clone(n.peers.Load().links)
	if len(wanted) == 0 {
		return nil
	}
	now := time.Now()
	for name, a := range n.Addresses() {
		if n.members.find(name) != nil || unlinked[name].IsZero() {
			unlinked[name] = now
		}
		if address := a.Gossip.String(); a.Gossip.IsValid() && (kept[address] != nil || now.Sub(unlinked[name]) >= followAfter) {
			wanted = append(wanted, address)
		}
	}
	return wanted
}

// sendLinkState sends the full local state to a linked peer.
func (n *Node) sendLinkState(name string) {
	n.links.Put(name, "state", message(typeState, (*delegate)(n).LocalState(false)))
}

// dial resolves a host:port and connects to one of its addresses at random.
func (n *Node) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	at := found[n.intN(len(found))].Unmap()
	return n.transport.DialTimeout(net.JoinHostPort(at.String(), port), 5*time.Second)
}
