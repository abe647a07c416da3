package shadow

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// maxInFlight limits concurrent queries to a number that public resolvers accept from one address.
	maxInFlight = 10
	// queryTimeout applies to each attempt.
	queryTimeout = 3 * time.Second
	tries        = 3
)

// Question configures the queries to the existing DNS service.
type Question struct {
	Name string
	// Servers are authoritative servers or resolvers, queried round-robin.
	Servers []netip.AddrPort
	// Every is the interval between queries; 0 disables pacing.
	Every time.Duration
	// Look, if set, refreshes the director's routing for a cell just before its networks are queried.
	Look func(*Cell)
}

// Ask queries the existing service for each sample network. It fails if no server responds at all.
func (a *Answers) Ask(ctx context.Context, q Question) error {
	group, asking := errgroup.WithContext(ctx)
	group.SetLimit(maxInFlight)
	lookups := querier{Question: q}
	a.Name, a.Began = q.Name, time.Now().UTC().Truncate(time.Second)
	for i := range a.Cells {
		if asking.Err() != nil {
			break
		}
		c := &a.Cells[i]
		if q.Look != nil {
			q.Look(c)
		}
		for j := range c.Networks {
			n := &c.Networks[j]
			group.Go(func() error {
				reply, err := lookups.query(asking, n.Client)
				switch {
				case errors.Is(err, errNoResponse):
				case err != nil:
					return err
				case len(reply.Addrs) == 0:
					n.Today = reply.Rcode
				default:
					n.Today = a.regionAt(reply.Addrs[0])
				}
				return nil
			})
			if !wakeup.Sleep(asking, q.Every) {
				break
			}
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	a.Ended, a.Unanswered, a.Blind = time.Now().UTC().Truncate(time.Second), int(lookups.failed.Load()), lookups.scoped.Load() == 0
	a.Pairs = pairs(a.moves())
	return nil
}

// querier sends queries and counts their outcomes.
type querier struct {
	Question
	asked, answered, scoped, failed atomic.Int64
}

// errNoResponse is a non-fatal failure of one query after others have succeeded.
var errNoResponse = errors.New("no answer from the name server")

// query looks up the name for one client subnet, retrying on the next server.
func (x *querier) query(ctx context.Context, client netip.Prefix) (reply dnstest.Reply, err error) {
	first := int(x.asked.Add(1))
	q := dnstest.Query{Name: x.Name, Subnet: client, Recurse: true}
	for i := range tries {
		try, cancel := context.WithTimeout(ctx, queryTimeout)
		q.Server = x.Servers[(first+i)%len(x.Servers)]
		reply, err = dnstest.Ask(try, q)
		cancel()
		if err == nil && reply.TC && !q.TCP { // rate-limited servers truncate to force TCP
			q.TCP, err = true, errNoResponse
			continue
		}
		if err == nil {
			x.answered.Add(1)
			if reply.Scope > 0 {
				x.scoped.Add(1)
			}
			return reply, nil
		}
		if ctx.Err() != nil {
			return reply, ctx.Err()
		}
	}
	x.failed.Add(1)
	if x.answered.Load() > 0 {
		err = errNoResponse
	}
	return reply, err
}

func (a *Answers) regionAt(addr netip.Addr) string {
	for id, all := range a.Regions {
		if slices.Contains(all, addr) {
			return id
		}
	}
	return addr.String()
}
