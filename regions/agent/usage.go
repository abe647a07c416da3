package agent

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/agent/tracing"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
	"github.com/rhumb-lb/rhumb/regions/tenants/usagefile"
)

// Usage configures token counts and the usage file.
type Usage struct {
	// File is the JSON Lines file that gets a record of each request. If it is empty, totals are kept
	// only in memory.
	File string
	// MaxSize is the size in bytes at which File is rotated, and MaxFiles is the number of rotated files
	// to keep. A MaxFiles of zero keeps all.
	MaxSize  int64
	MaxFiles int
	// AskEngine asks engines for the token counts of OpenAI streams whose clients did not.
	AskEngine bool
}

// Tracing configures OpenTelemetry traces.
type Tracing struct {
	// Endpoint is the URL of an OTLP/HTTP collector. Empty disables tracing.
	Endpoint string
	// Sample is the fraction of requests without a trace context that are traced.
	Sample float64
}

// records holds the destinations of request records.
type records struct {
	ledger   *totals.Store           // nil with Usage.File; see totals
	file     *usagefile.Shared       // nil without Usage.File
	tracer   *tracing.Tracer         // nil without Tracing.Endpoint
	prices   func() *totals.Repricer // created on first use, when the agent is assembled
	outages  *outage.Watch
	running  atomic.Int64 // requests in progress
	receipts atomic.Int64 // directors that have saved the final count
}

// openRecords opens the usage file and starts the trace exporter, if they are configured. The caller
// must call closeRecords, even after an error.
func (a *Agent) openRecords() (err error) {
	o, r := &a.opts, &a.records
	r.prices = sync.OnceValue(a.newPriceKeeper)
	name := o.Gossip.Name
	if o.Standalone {
		name = ""
	}
	if o.Usage.File == "" {
		r.ledger = totals.New("", o.Now)
		r.ledger.NoteEarlierUse()
		r.ledger.Begin(name)
	} else {
		r.file = &usagefile.Shared{Options: usagefile.Options{
			Path: o.Usage.File, MaxSize: o.Usage.MaxSize, MaxFiles: o.Usage.MaxFiles,
			Agent: name, Now: o.Now, Logger: a.log, Registry: o.Registry,
		}}
	}
	if r.file != nil && !o.Standby {
		if err := r.file.Acquire(); err != nil {
			return err
		}
	}
	if o.Tracing.Endpoint != "" {
		r.tracer, err = tracing.New(tracing.Options{
			Endpoint: o.Tracing.Endpoint, Sample: o.Tracing.Sample, Region: string(o.Region), Agent: o.Gossip.Name, Version: o.Version, Logger: a.log,
			Registry: o.Registry,
		})
	}
	return err
}

// totals returns the agent's totals, or an error while they cannot be restored from the usage file.
func (r *records) totals() (*totals.Store, error) {
	if r.file == nil {
		return r.ledger, nil
	}
	if f := r.file.File(); f != nil {
		return f.Totals()
	}
	return nil, errors.New("another process of this gateway has the usage file; try again when the restart is complete")
}

func (r *records) add(record *usage.Record) {
	if r.file != nil {
		r.file.Add(record)
	} else {
		r.ledger.Add(record)
	}
}

// connect makes a gateway with the given options send its records to r.
func (r *records) connect(o *gateway.Options) {
	o.Record = r.add
	r.outages = outage.NewWatch(o.Now)
	o.Lost = r.outages.Lost
	if r.tracer != nil {
		o.Tracer = r.tracer
	}
}

// track counts the requests in progress in h, so that closeRecords can wait for their records.
func (r *records) track(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.running.Add(1)
		defer r.running.Add(-1)
		h.ServeHTTP(w, req)
	})
}

// run writes the usage file until ctx is canceled.
func (r *records) run(ctx context.Context) {
	if r.file != nil {
		r.file.File().Run(ctx)
	}
}

// closeTimeout bounds the wait for the last records and spans at shutdown.
const closeTimeout = 3 * time.Second

// awaitRecords waits for the last records. Streams that were cut off at shutdown produce theirs a moment after the
// server has closed.
func (a *Agent) awaitRecords() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for a.records.running.Load() > 0 && ctx.Err() == nil {
		wakeup.Sleep(ctx, 10*time.Millisecond)
	}
	if a.records.running.Load() > 0 {
		a.records.noteLost(a.opts.Now())
	}
	if a.gateway != nil {
		a.gateway.Close()
	}
}

// closeRecords writes the remaining records and spans. It fails if records were lost.
func (a *Agent) closeRecords() error {
	r := &a.records
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	a.awaitRecords()
	if r.tracer != nil {
		if err := r.tracer.Close(ctx); err != nil {
			a.log.Warn("failed to export the last traces", "error", err)
		}
	}
	return a.closeFiles()
}

// adminUsage serves GET /api/v1/usage with the totals of this agent alone.
func (a *Agent) adminUsage(r *http.Request) (any, error) {
	q, err := usage.ParseQuery(r.URL.Query(), a.opts.Now())
	if err != nil {
		return nil, admin.Invalid("%w", err)
	}
	store, err := a.records.prices().Store()
	if err != nil {
		return nil, &admin.Error{Status: http.StatusServiceUnavailable, Err: err}
	}
	report, err := store.Report(q)
	if err != nil {
		return nil, admin.Invalid("%w", err)
	}
	return report, nil
}

// withUsagePages adds the routes from which directors collect this agent's totals, pods and recent requests to h.
func (a *Agent) withUsagePages(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", h)
	a.mountRecent(func(pattern string, respond admin.Handler) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if body, err := respond(r); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
			} else {
				_ = json.NewEncoder(w).Encode(body) // the reader detects a truncated response
			}
		})
	})
	mux.HandleFunc("GET "+totals.Prefix, a.serveTotals)
	mux.HandleFunc("POST "+totals.ReceiptPath, func(http.ResponseWriter, *http.Request) { a.records.receipts.Add(1) })
	return mux
}
