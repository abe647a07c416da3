package today

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
)

const (
	// besides is how many questions wait for an answer at a time: a public resolver takes that
	// from one address without complaint.
	besides = 10
	// patience is how long one may take, and tries how often it is asked.
	patience = 3 * time.Second
	tries    = 3
)

// Question is what is asked today, and whom.
type Question struct {
	Name string
	// Servers are asked in turn: the name's own, or resolvers.
	Servers []netip.AddrPort
	// Every is the time from one question to the next; 0 waits only for answers.
	Every time.Duration
	// Look, if it is set, is called before a cell's networks are asked for, to say anew what the
	// director would answer.
	Look func(*Cell)
}

// Ask asks for each network. It gives up if nobody answers at all.
func (a *Answers) Ask(ctx context.Context, q Question) error {
	group, asking := errgroup.WithContext(ctx)
	group.SetLimit(besides)
	asker := asker{Question: q}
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
				reply, err := asker.ask(asking, n.Client)
				switch {
				case errors.Is(err, errSilence):
				case err != nil:
					return err
				case len(reply.Addrs) == 0:
					n.Today = reply.Rcode
				default:
					n.Today = a.regionAt(reply.Addrs[0])
				}
				return nil
			})
			if !pause(asking, q.Every) {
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
	a.Ended, a.Unanswered, a.Blind = time.Now().UTC().Truncate(time.Second), int(asker.failed.Load()), asker.scoped.Load() == 0
	a.Pairs = pairs(a.moves())
	return nil
}

// pause waits, and reports whether ctx goes on.
func pause(ctx context.Context, long time.Duration) bool {
	if long > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(long):
		}
	}
	return ctx.Err() == nil
}

// asker counts what comes of its questions.
type asker struct {
	Question
	asked, answered, scoped, failed atomic.Int64
}

// errSilence is the error for one question that nobody has answered, while others were.
var errSilence = errors.New("no answer")

// ask asks for a network, each server in turn.
func (x *asker) ask(ctx context.Context, client netip.Prefix) (reply dnstest.Reply, err error) {
	first := int(x.asked.Add(1))
	q := dnstest.Query{Name: x.Name, Subnet: client, Recurse: true}
	for i := range tries {
		try, cancel := context.WithTimeout(ctx, patience)
		q.Server = x.Servers[(first+i)%len(x.Servers)]
		reply, err = dnstest.Ask(try, q)
		cancel()
		if err == nil && reply.TC && !q.TCP { // who is asked too often wants to be asked so
			q.TCP, err = true, errSilence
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
		err = errSilence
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
