package node

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// fleetPrices follows the prices and corrections among the fleet's changes, over those of [Options.Book].
type fleetPrices struct {
	gossip *gossip.Node

	mu         sync.Mutex
	configured budget.Book
	applied    *changeset.Set
	book       budget.Book  // of applied
	merged     *budget.Book // replaced rather than changed; nil if it is out of date
}

func (p *fleetPrices) configure(book budget.Book) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.configured, p.merged = book, nil
}

// listKeys returns the agents' keys. If no agent names the teams and prices of its policy file, it names those of the director's.
func (n *Node) listKeys(ctx context.Context, f usage.Filter) keylist.List {
	list := n.usage.Keys(ctx, f)
	if len(list.FileTeams)+len(list.FilePrices) == 0 {
		n.book.mu.Lock()
		defer n.book.mu.Unlock()
		list.SetFileBook(&n.book.configured)
	}
	return list
}

// current implements [totals.Repricer.Book].
func (p *fleetPrices) current() *budget.Book {
	if p.gossip.ChangesMissing() != nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	set, _ := p.gossip.ChangeSet()
	if set == p.applied && p.merged != nil {
		return p.merged
	}
	p.book = p.book.Clone()
	for changes := range set.Since(p.applied) {
		switch c := &changes[0].Change; {
		case !budget.Holds(c.Kind):
		case c.Remove:
			p.book.Remove(c.Kind, c.Name)
		default:
			_ = p.book.Set(c.Kind, c.Name, c.ReadRecord) // the agents report unusable changes
		}
	}
	p.applied, p.merged = set, new(p.book.Over(&p.configured))
	return p.merged
}

// countsLag allows for a lost report of an agent's counts, and for their handover to a new director.
const countsLag = 5 * time.Second

func (n *Node) newPriceKeeper() *totals.Repricer {
	n.book = &fleetPrices{gossip: n.gossip, configured: n.opts.Book, applied: new(changeset.Set)}
	return &totals.Repricer{
		Totals: func() (*totals.Store, error) { return n.totals, nil },
		Book:   n.book.current, Now: n.opts.Now,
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
