package node

import (
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
)

// fleetPrices follows the prices and corrections among the fleet's changes.
type fleetPrices struct {
	gossip *gossip.Node

	mu      sync.Mutex
	applied *changeset.Set
	book    *budget.Book // replaced rather than changed
}

// current implements [totals.Repricer.Book].
func (p *fleetPrices) current() *budget.Book {
	if p.gossip.ChangesMissing() != nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	set, _ := p.gossip.ChangeSet()
	if set == p.applied {
		return p.book
	}
	p.book = new(p.book.Clone())
	for changes := range set.Since(p.applied) {
		switch c := &changes[0].Change; {
		case !budget.Holds(c.Kind):
		case c.Remove:
			p.book.Remove(c.Kind, c.Name)
		default:
			_ = p.book.Set(c.Kind, c.Name, c.ReadRecord) // the agents report unusable changes
		}
	}
	p.applied = set
	return p.book
}

// countsLag allows for a lost report of an agent's counts, and for their handover to a new director.
const countsLag = 5 * time.Second

func (n *Node) newPriceKeeper() *totals.Repricer {
	prices := &fleetPrices{gossip: n.gossip, applied: new(changeset.Set), book: new(budget.Book)}
	return &totals.Repricer{
		Totals: func() (*totals.Store, error) { return n.totals, nil },
		Book:   prices.current, Now: n.opts.Now,
		Days: n.counts.Ledger, Months: n.counts.Months, CountsLag: countsLag,
	}
}

// adminPreview serves [totals.PreviewPath].
func (n *Node) adminPreview(r *http.Request) (any, error) {
	members, unread := n.usage.Refresh(r.Context(), n.opts.Now().UTC().Format(time.DateOnly))
	preview, err := n.prices.ServePreview(r, members...)
	preview.Warnings = append(preview.Warnings, unread...)
	return preview, err
}
