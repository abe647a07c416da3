package simulations

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Result holds the measurements of one run. Virtual runs of the same drill and policy are
// byte-identical.
type Result struct {
	Drill  string `json:"drill"`
	Policy string `json:"policy"` // "rhumb" or a baseline
	Seed   uint64 `json:"seed"`
	Live   bool   `json:"live"`

	Requests int `json:"requests"`
	// Seconds holds per-second statistics, by request arrival time.
	Seconds []Second `json:"seconds"`
	// Regions gives the order of the per-region slices in Seconds.
	Regions []core.RegionID `json:"regions"`
	// Events is a human-readable log of faults and health changes.
	Events []Event `json:"events"`
	// Checks holds the outcome of each expectation.
	Checks []Check `json:"checks"`
	Totals Totals  `json:"totals"`
	// Steps is the number of simulation events. It measures the cost of a virtual run.
	Steps int `json:"-"`
	// Notes lists known ways in which a live run differs from a virtual one.
	Notes []string `json:"notes,omitempty"`
}

// Second holds statistics for the requests that arrived in one second.
type Second struct {
	Requests int `json:"requests"`
	Errors   int `json:"errors"` // failed after all retries
	Cut      int `json:"cut"`    // truncated after the first byte
	Sent     int `json:"sent"`   // attempts on pods
	// P50 and P99 are TTFT quantiles in milliseconds.
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	// Served is the number of requests served by each region.
	Served []int `json:"served"`
	// Load is each region's mean number of running and queued requests, and Slots its ready
	// slots.
	Load  []float64 `json:"load"`
	Slots []float64 `json:"slots"`
}

// Event is an entry in a run's event log.
type Event struct {
	At   time.Duration `json:"at"`
	What string        `json:"what"`
}

// Check is the outcome of one bound of an expectation.
type Check struct {
	What  string  `json:"what"`  // like "30s-60s ttft_p99 < 1.5s"
	Value float64 `json:"value"` // measured value
	Held  bool    `json:"held"`
	// Model is that of the expectation.
	Model core.ModelName `json:"model,omitempty"`
	// Note explains a missing value, such as a window without requests.
	Note string `json:"note,omitempty"`
}

// Verdict is the overall outcome of a run.
type Verdict string

// The possible verdicts.
const (
	// Held means that all expectations were met.
	Held Verdict = "held"
	// Failed means that at least one expectation was not met.
	Failed Verdict = "failed"
	// Awaited means that a drill that sets [Drill.Awaits] failed, as expected. The run passes.
	Awaited Verdict = "awaited"
	// Stale means that a drill met its expectations although it sets [Drill.Awaits]. The run
	// fails until Awaits is removed, so that the drill can catch regressions.
	Stale Verdict = "stale mark"
)

// OK reports whether a run with the verdict passes.
func (v Verdict) OK() bool { return v == Held || v == Awaited }

// Held reports whether every expectation was met.
func (r *Result) Held() bool {
	return !slices.ContainsFunc(r.Checks, func(c Check) bool { return !c.Held })
}

// Verdict returns the outcome of the run, taking d.Awaits into account.
func (r *Result) Verdict(d *Drill) Verdict {
	switch held := r.Held(); {
	case held && d.Awaits == "":
		return Held
	case held:
		return Stale
	case d.Awaits == "":
		return Failed
	default:
		return Awaited
	}
}

// Totals summarizes a run, excluding the warm-up.
type Totals struct {
	Requests  int           `json:"requests"`
	Errors    int           `json:"errors"`
	Cut       int           `json:"cut"`
	Resumed   int           `json:"resumed"`
	Forwarded int           `json:"forwarded"` // spilled over to another region
	Away      int           `json:"away"`      // not served in the nearest region
	Late      int           `json:"late"`      // failed, or without a first byte within [InTime]
	P50       time.Duration `json:"p50"`
	P99       time.Duration `json:"p99"`
	P999      time.Duration `json:"p999"`
	Overshoot float64       `json:"overshoot"`
	// Recovered is the recovered_within measure for the first fault after the warm-up. It is 0
	// without such a fault and [Never] if the run did not recover.
	Recovered time.Duration `json:"recovered"`
	// Turns is the highest number of reversals in any region's traffic share.
	Turns int `json:"turns"`
}

// InTime is the time to first byte above which a request counts as late. It is the longest wait
// that does not interrupt a user's flow of thought (Nielsen, Usability Engineering, 1993, chapter
// 5).
const InTime = time.Second

// Never is the recovery time of a run that had not recovered by its end.
const Never time.Duration = -1
