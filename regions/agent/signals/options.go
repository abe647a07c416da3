package signals

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// Asker fetches metrics and the descriptions of models from pods.
type Asker interface {
	// Metrics scrapes the metrics server at an address.
	Metrics(ctx context.Context, at netip.AddrPort) (triton.Metrics, error)
	// Fingerprint identifies the version and configuration of a model on the
	// server at an address.
	Fingerprint(ctx context.Context, at netip.AddrPort, model core.ModelName) (core.Fingerprint, error)
	// Layout reads a Triton model's batching configuration.
	Layout(ctx context.Context, at netip.AddrPort, model core.ModelName) (modelconfig.Layout, error)
}

// Options configure [Signals]. Start from [DefaultOptions].
type Options struct {
	// Busy and Idle are the scrape intervals for pods with and without requests.
	Busy, Idle time.Duration
	// Timeout bounds one scrape or fingerprint fetch.
	Timeout time.Duration
	// Concurrency limits how many pods are scraped at once.
	Concurrency int
	// Renew is how often fingerprints are refreshed.
	Renew time.Duration
	// Slots is the assumed slot count if none is reported or configured.
	Slots int
	// InFlight returns the request count of each pod. If nil, every pod counts
	// as busy.
	InFlight func() map[core.PodID]int
	// InUse returns the models of a pod that have had requests since the last call. On a pod with many models, their
	// fingerprints are fetched first and renewed sooner. It must not block or call the Signals. It may be nil.
	InUse func(core.PodID) []core.ModelName
	// ReportedSlots returns the slots that a pod reports outside its metrics, or 0.
	// It must not block or call the Signals. It may be nil.
	ReportedSlots func(core.PodID) int
	// RouterSlots returns the slots of a pod that is a router, and 0 for any other. It may be nil.
	RouterSlots func(core.PodID, core.ModelName) (int, core.SlotsSource)
	// Pause returns the shortest interval between scrapes that a pod tolerates, or 0. It may be nil.
	Pause func(core.PodID) time.Duration
	// Capacity returns the slots that the pool has estimated for a pod, or 0 if it
	// has no estimate. They replace [Reading.Slots]. Capacity may be nil.
	Capacity func(core.PodID, core.ModelName) int
	// OnFacts is called when the facts for a pod and model change or are
	// refreshed. Calls for one pod are serialized, and stop once SetPods removes
	// it. OnFacts must be fast and must not call the Signals.
	OnFacts func(pod core.PodID, model core.ModelName, facts core.Facts)
	// Now returns the current time. Nil means time.Now.
	Now func() time.Time
	// Logger, if not nil, logs scrape failures and recoveries.
	Logger *slog.Logger
	// Registry, if not nil, receives the pod metrics.
	Registry *prometheus.Registry
}

// DefaultOptions scrapes busy pods every second and idle pods every 5 s.
//
// These intervals suffice because the agent counts its own requests exactly. Scrapes add only other
// senders' load and KV cache utilization, which moves by about 1% per second. (Routers that rely on
// metrics alone scrape every 50 ms, and still send bursts to one pod between scrapes.) A scrape
// costs Triton under 1 ms and 2 KB per model, about 0.1% of a core at this rate. Triton updates its
// GPU gauges every 2 s.
//
// Scrapes take milliseconds even on a saturated GPU, so a pod that reaches the 2 s timeout is hung.
// At 3 ms per scrape, a concurrency of 32 covers 10,000 pods per second. A recovered model is
// fingerprinted immediately; the 30 s refresh catches reloads without downtime. Eight slots is a
// cautious start for a pod of unknown capacity.
func DefaultOptions() Options {
	return Options{
		Busy: time.Second, Idle: 5 * time.Second, Timeout: 2 * time.Second, Concurrency: 32, Renew: 30 * time.Second,
		Slots: 8,
	}
}

func (o *Options) complete() {
	d := DefaultOptions()
	o.Busy = cmp.Or(max(0, o.Busy), d.Busy)
	o.Idle = cmp.Or(max(0, o.Idle), d.Idle)
	o.Timeout = cmp.Or(max(0, o.Timeout), d.Timeout)
	o.Renew = cmp.Or(max(0, o.Renew), d.Renew)
	o.Concurrency = cmp.Or(max(0, o.Concurrency), d.Concurrency)
	o.Slots = cmp.Or(max(0, o.Slots), d.Slots)
	if o.OnFacts == nil {
		o.OnFacts = func(core.PodID, core.ModelName, core.Facts) {}
	}
	if o.Capacity == nil {
		o.Capacity = func(core.PodID, core.ModelName) int { return 0 }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}
