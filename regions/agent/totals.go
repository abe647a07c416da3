package agent

import (
	"context"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// saveInterval is how often the totals are saved. After a crash, the usage file has the rest.
	saveInterval = 30 * time.Second
	// sightInterval is how often an agent notes which others of its region are alive.
	sightInterval = 5 * time.Second
	// receiptWait bounds the wait for all directors to save the final count. firstReceiptWait bounds that for one, from
	// which the others can copy it, and fits within the chart's grace period.
	receiptWait      = 3 * time.Second
	firstReceiptWait = 20 * time.Second
)

// maintainTotals saves the totals regularly until ctx is canceled.
func (a *Agent) maintainTotals(ctx context.Context) error {
	for wakeup.Sleep(ctx, saveInterval) {
		if store, err := a.records.totals(); err == nil {
			a.noteTotalsSaved(store.Maintain())
		}
	}
	return nil
}

func (a *Agent) noteTotalsSaved(err error) {
	diagnostics.Wrote(a.log, "the usage totals", err)
	if err != nil && a.records.file != nil {
		a.records.file.CountFailure()
		a.log.Error("failed to save the usage totals; they stay in memory", "dir", a.opts.Usage.File+totals.DirSuffix, "error", err)
	}
}

// noteLost makes reports warn that some requests since the given time have no record.
func (r *records) noteLost(since time.Time) {
	if store, err := r.totals(); err == nil {
		store.NoteUncounted(since)
	}
}

// sightPeers notes the region's agents until ctx is canceled, so that directors learn of those that they never reached.
func (a *Agent) sightPeers(ctx context.Context) error {
	for wakeup.Rest(ctx, sightInterval) {
		store, err := a.records.totals()
		for _, m := range a.gossip.Members() {
			if err == nil && m.Region == a.opts.Region && m.State == gossip.MemberAlive {
				store.Sight(m.Name)
			}
		}
	}
	return nil
}

// serveTotals lets a director copy the agent's totals.
func (a *Agent) serveTotals(w http.ResponseWriter, r *http.Request) {
	store, err := a.records.totals()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	store.ServeHTTP(w, r)
}

// deliverFinalCount ends the run after the last request, and waits until the directors have saved its totals, because the
// agent's disk may vanish with it.
func (a *Agent) deliverFinalCount(ctx context.Context) {
	store, err := a.records.totals()
	if err != nil || a.opts.Standalone || a.isKilled() || !store.IsCollected() {
		return
	}
	a.awaitRecords()
	if store.Finish() != nil { // closing the usage file reports it
		return
	}
	began, linger := time.Now(), a.shutdown.Load().linger
	for awaitsReceipt(a.records.receipts.Load(), a.countDirectors(), time.Since(began), linger) {
		if a.isKilled() || !wakeup.Sleep(ctx, 20*time.Millisecond) {
			return
		}
	}
}

// awaitsReceipt reports whether a stopping agent goes on waiting. A short linger asks for a quick stop.
func awaitsReceipt(receipts, directors int64, waited, linger time.Duration) bool {
	limit := receiptWait
	if receipts == 0 {
		limit = max(limit, min(linger, firstReceiptWait))
	}
	return receipts < directors && waited < limit
}

// countDirectors returns the number of directors that are alive.
func (a *Agent) countDirectors() (n int64) {
	for _, m := range a.gossip.Members() {
		if m.Role == gossip.RoleDirector && m.State == gossip.MemberAlive {
			n++
		}
	}
	return n
}
