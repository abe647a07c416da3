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
	// checkInterval is how often a keeper looks for new corrections.
	checkInterval = time.Second
	// adjustInterval is how often it looks for usage that has arrived after its correction. It waits at least restFactor
	// times as long as that took, since a month of 100,000 keys takes seconds to read.
	adjustInterval, restFactor = 5 * time.Second, 100
	// calmFactor lengthens that wait for the backfill while there is none.
	calmFactor = 6
)

// Backfiller keeps a daemon's totals and budgets in step with its prices. It is safe for concurrent use.
type Backfiller struct {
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
func (k *Backfiller) Store() (*Store, error) {
	store, err := k.Totals()
	if book := k.Book(); err == nil && book != nil {
		store.SetTerms(budget.TermsOf(book))
	}
	return store, err
}

// Run adjusts the budgets until ctx is canceled.
func (k *Backfiller) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	if k.Days != nil {
		wg.Go(func() { k.backfill(ctx) })
	}
	for {
		if store, err := k.Store(); err == nil { // reports show the error
			k.adjust(store, false)
		}
		if !wakeup.Sleep(ctx, checkInterval) {
			return nil
		}
	}
}

// backfill enters the usage that the ledgers lack until ctx is canceled.
func (k *Backfiller) backfill(ctx context.Context) {
	for wait := time.Duration(0); wakeup.Sleep(ctx, wait); {
		store, err := k.Totals()
		if err != nil {
			wait = checkInterval
			continue
		}
		began := time.Now()
		missing := FindBackfill(store, k.Now())
		wait = max(adjustInterval, restFactor*time.Since(began))
		if missing == nil {
			wait *= calmFactor
		} else if wakeup.Sleep(ctx, k.CountsLag) {
			missing.Enter(k.Days, k.Months, k.Now)
		}
	}
}

func (k *Backfiller) adjust(store *Store, atOnce bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	count := len(store.Terms().Corrections)
	isDue := atOnce || count != k.adjusted || !time.Now().Before(k.due)
	if k.Months == nil || !isDue {
		return
	}
	began := time.Now()
	AdjustBudgets(store, k.Months, k.Now)
	k.adjusted = count
	k.due = began.Add(max(adjustInterval, restFactor*time.Since(began)))
}

// ServePreview serves [PreviewPath]. members is as in [Store.Report]. When it returns, the budgets include the
// corrections that the daemon has.
func (k *Backfiller) ServePreview(r *http.Request, members ...string) (Preview, error) {
	var c budget.Correction
	if err := cmp.Or(json.Unmarshal([]byte(r.FormValue("correction")), &c), c.Validate()); err != nil {
		return Preview{}, admin.Invalid("the parameter correction is invalid (%w); use rhumb prices set --since", err)
	}
	store, err := k.Store()
	if err != nil {
		return Preview{}, &admin.Error{Status: http.StatusServiceUnavailable, Err: err}
	}
	k.adjust(store, true)
	return PreviewOf(store, c, k.Now(), members...), nil
}
