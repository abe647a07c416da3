package totals

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// This file carries corrections of prices into a daemon's reports and budgets, and shows what one would change.
//
// Records and totals keep their original costs, and reports apply the corrections as they read them. Budgets are counted
// apart from the totals, so a daemon that has the totals of the whole installation enters the differences in the monthly
// ledger, from where they reach all gateways. It also enters the usage that the ledgers lack (backfill.go).

const (
	// checkInterval is how often a [Repricer] looks for new corrections.
	checkInterval = time.Second
	// adjustInterval is how often it looks for usage that has arrived after its correction. It waits at least restFactor
	// times as long as that took, since a month of 100,000 keys takes seconds to read.
	adjustInterval, restFactor = 5 * time.Second, 100
	// calmFactor lengthens that wait for the backfill while there is none.
	calmFactor = 6
)

// Repricer keeps a daemon's totals and budgets in step with its prices. It is safe for concurrent use.
type Repricer struct {
	Totals func() (*Store, error)
	// Book returns nil while the prices are not known. The terms that were saved with the totals then apply.
	Book func() *budget.Book
	// Days and Months are nil if the totals are only a part of the installation's.
	Days, Months *quota.Ledger
	// CountsLag is how much later than the totals the ledgers may learn of a request.
	CountsLag time.Duration
	Now       func() time.Time

	mu       sync.Mutex
	adjusted int       // the number of corrections at the latest adjustment
	due      time.Time // of the next one
}

// Store returns the totals with the current terms.
func (p *Repricer) Store() (*Store, error) {
	store, err := p.Totals()
	if book := p.Book(); err == nil && book != nil {
		store.SetTerms(budget.TermsOf(book))
	}
	return store, err
}

// Run adjusts the budgets until ctx is canceled.
func (p *Repricer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.Days != nil {
		wg.Go(func() { p.backfill(ctx) })
	}
	for {
		if store, err := p.Store(); err == nil { // reports show the error
			p.adjust(store, false)
		}
		if !wakeup.Rest(ctx, checkInterval) {
			return nil
		}
	}
}

// backfill enters the usage that the ledgers lack until ctx is canceled.
func (p *Repricer) backfill(ctx context.Context) {
	for wait := time.Duration(0); wakeup.Sleep(ctx, wait); {
		store, err := p.Totals()
		if err != nil {
			wait = checkInterval
			continue
		}
		began := time.Now()
		missing := FindBackfill(store, p.Now())
		wait = max(adjustInterval, restFactor*time.Since(began))
		if missing == nil {
			wait *= calmFactor
		} else if wakeup.Sleep(ctx, p.CountsLag) {
			missing.Enter(p.Days, p.Months, p.Now)
		}
	}
}

func (p *Repricer) adjust(store *Store, atOnce bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	count := len(store.Terms().Corrections)
	isDue := atOnce || count != p.adjusted || !time.Now().Before(p.due)
	if p.Months == nil || !isDue {
		return
	}
	began := time.Now()
	AdjustBudgets(store, p.Months, p.Now)
	p.adjusted = count
	p.due = began.Add(max(adjustInterval, restFactor*time.Since(began)))
}

// ServePreview serves [PreviewPath]. members is as in [Store.Report]. When it returns, the budgets include the
// corrections that the daemon has.
func (p *Repricer) ServePreview(r *http.Request, members ...string) (Preview, error) {
	var c budget.Correction
	if err := cmp.Or(json.Unmarshal([]byte(r.FormValue("correction")), &c), c.Validate()); err != nil {
		return Preview{}, admin.Invalid("the parameter correction is invalid (%w); use rhumb prices set --since", err)
	}
	store, err := p.Store()
	if err != nil {
		return Preview{}, &admin.Error{Status: http.StatusServiceUnavailable, Err: err}
	}
	p.adjust(store, true)
	return PreviewOf(store, c, p.Now(), members...), nil
}
