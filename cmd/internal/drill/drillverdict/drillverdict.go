// Package drillverdict says whether a fleet survives, for a reader who does not know Rhumb. It opens a drill's report.
package drillverdict

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/text/checktext"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Verdict is the answer in a word.
type Verdict string

// The verdicts.
const (
	Survives Verdict = "survives"
	Unproven Verdict = "unproven"
	Fails    Verdict = "fails"
	// Accepted is the verdict of a model whose single copy the operator has accepted. It is never that of a fleet.
	Accepted Verdict = "accepted"
)

// Worse returns the worse of two verdicts.
func Worse(a, b Verdict) Verdict {
	order := []Verdict{Survives, Unproven, Fails}
	return order[max(slices.Index(order, a), slices.Index(order, b))]
}

// Answer is the outcome of a drill on one's own fleet.
type Answer struct {
	Verdict Verdict `json:"verdict"`
	// Event is what the fleet is to survive, such as "the worst loss of one region".
	Event  string    `json:"event"`
	Fleet  string    `json:"fleet"`
	Date   time.Time `json:"date"`
	Method string    `json:"method"`
	// Reasons explain a verdict other than Survives.
	Reasons     []string `json:"reasons,omitempty"`
	Models      []Model  `json:"models"`
	Assumptions []string `json:"assumptions,omitempty"`
	// SingleCopies lists what clients used and only one region can serve. Those that are not accepted decide the verdict.
	SingleCopies []SingleCopy `json:"single_copies,omitempty"`
	// Advice says what to do next.
	Advice []Advice `json:"advice,omitempty"`
	// Differences say how the inputs of this verdict differ from those of the dashboard's What if.
	Differences []string `json:"differences,omitempty"`
}

// SingleCopy is a model, adapter, version, context size or geography that depends on one region.
type SingleCopy struct {
	Name     string `json:"name"`  // as --accept takes it
	What     string `json:"what"`  // for people, such as "the adapter legal"
	Model    string `json:"model"` // whose pods serve it
	Region   string `json:"region"`
	Accepted bool   `json:"accepted,omitempty"`
}

// Advice is a next step, with the shell commands that take it.
type Advice struct {
	Text     string   `json:"text"`
	Commands []string `json:"commands,omitempty"`
}

// Model is the part of an answer for one model.
type Model struct {
	Name    string  `json:"model"`
	Verdict Verdict `json:"verdict"`
	// Reason is the main reason for the verdict: a sentence without its period.
	Reason string `json:"reason,omitempty"`
	// CacheFill is the share of the remaining caches that conversations need after the loss, or 0 if that is unknown.
	CacheFill float64 `json:"cache_fill,omitempty"`
	// Rate is the load that was tested, and PeakRate the recorded peak. Each is 0 if unknown.
	Rate     float64 `json:"requests_per_second,omitempty"`
	PeakRate float64 `json:"peak_requests_per_second,omitempty"`
	PeakDate string  `json:"peak_date,omitempty"`
	Bound    float64 `json:"ttft_p99_bound_seconds,omitempty"`
	Pods     []Pods  `json:"regions"`
	// Recorded and Simulated describe the peak without a fault. Their difference is the simulator's error.
	Recorded  Latency `json:"recorded_peak,omitzero"`
	Simulated Latency `json:"simulated_peak,omitzero"`
}

// Pods counts a model's pods in a region. Needed is 0 if unknown.
type Pods struct {
	Region  string `json:"region"`
	Present int    `json:"pods"`
	Needed  int    `json:"pods_needed,omitempty"`
	// Unproven means that Needed rests on pods that may be able to carry more.
	Unproven bool `json:"unproven,omitempty"`
}

// Latency is the time to the first token, in seconds.
type Latency struct {
	P50 float64 `json:"ttft_p50_seconds"`
	P99 float64 `json:"ttft_p99_seconds"`
}

// Add adds a model, and the reasons for its verdict.
func (a *Answer) Add(m Model, reasons ...string) {
	if len(reasons) > 0 {
		m.Reason = reasons[0]
	}
	a.Models = append(a.Models, m)
	a.Verdict = Worse(a.Verdict, m.Verdict)
	a.Reasons = append(a.Reasons, reasons...)
}

// Error is a verdict other than Survives, by which a command chooses its exit code.
type Error struct {
	Verdict  Verdict
	Headline string
}

func (e *Error) Error() string { return e.Headline }

// Err returns an [Error] unless the fleet survives.
func (a *Answer) Err() error {
	if a.Verdict == Survives {
		return nil
	}
	return &Error{a.Verdict, a.Headline()}
}

// Headline is the verdict in a sentence.
func (a *Answer) Headline() string {
	switch a.Verdict {
	case Survives:
		return "The fleet survives " + a.Event
	case Fails:
		return "The fleet does not survive " + a.Event
	default:
		return "It is unproven that the fleet survives " + a.Event
	}
}

// EventOf describes a drill's faults.
func EventOf(d *simulations.Drill) string {
	if len(d.Timeline) == 1 {
		switch f := d.Timeline[0]; f.Do {
		case simulations.LoseRegion:
			return "the loss of " + mark.Name(f.Region)
		case simulations.Drain:
			return "without " + mark.Name(f.Region)
		}
	}
	return "the drill " + d.Name
}

// BoundOf returns the loosest bound on a model's p99 of the time to the first token, or 0.
func BoundOf(d *simulations.Drill, model string) (seconds float64) {
	for _, e := range d.Want {
		if e.Model == "" || string(e.Model) == model {
			seconds = max(seconds, e.TTFTp99.Value)
		}
	}
	return seconds
}

// Missed describes the first check of a run that concerns a model and has not held, or returns "".
func Missed(r *simulations.Result, model string) string {
	for _, c := range r.Checks {
		if concerns := c.Model == "" || string(c.Model) == model; concerns && !c.Held {
			return checktext.Parse(c.What, string(c.Model)).Miss(model, c.Value, c.Note)
		}
	}
	return ""
}
