package discovery

import (
	"log/slog"

	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Journal reports a source's health: it logs each change once and keeps the
// metrics current. Only the goroutine that runs the source may use it.
type Journal struct {
	name        string
	log         *slog.Logger
	metrics     *Metrics
	unavailable bool
	lastError   string // last error passed to Wrong
	pods        int
}

// NewJournal returns a journal for the named source. Its output is discarded
// until [Journal.Report] is called.
func NewJournal(name string) *Journal {
	return &Journal{name: name, log: slog.New(slog.DiscardHandler), metrics: NewMetrics(nil)}
}

// Report gives the source a logger and metrics. Call it before Run.
func (j *Journal) Report(log *slog.Logger, m *Metrics) {
	j.log, j.metrics = log.With("component", "discovery", "name", j.name), m
}

// Log returns the logger, for source-specific messages.
func (j *Journal) Log() *slog.Logger { return j.log }

// Away marks the source as unavailable, or as available if err is nil. It logs
// only when that state changes.
func (j *Journal) Away(err error) {
	j.metrics.setUnavailable(j.name, err != nil)
	j.setProblem(err)
	switch {
	case err != nil && !j.unavailable:
		j.log.Warn("discovery source unavailable; keeping its last known pods", "error", err)
	case err == nil && j.unavailable:
		j.log.Info("discovery source recovered")
	}
	j.unavailable = err != nil
}

func (j *Journal) setProblem(err error) {
	diagnostics.Set(j.log, "pods of "+j.name, diagnostics.Problem{
		Kind:   diagnostics.Discovery,
		Title:  "Cannot update the list of pods",
		Remedy: "The last known pods stay in use. Correct the source before the next restart, which forgets them.",
	}, err)
}

// Wrong marks the source as unavailable because of a configuration error.
// Unlike [Journal.Away], it also logs when the error changes, so that an
// operator sees the result of each attempted fix.
func (j *Journal) Wrong(err error) {
	if err != nil && err.Error() != j.lastError {
		j.unavailable, j.lastError = false, err.Error()
	}
	j.Away(err)
}

// Found records the size of an emitted pod set.
func (j *Journal) Found(pods int) {
	j.log.Info("pods found", "pods", pods, "before", j.pods)
	j.metrics.pods.WithLabelValues(j.name).Set(float64(pods))
	j.pods = pods
}

// Healed records the number of changes that a Kubernetes watch missed and a
// later full list found.
func (j *Journal) Healed(differences int) {
	if differences > 0 {
		j.log.Warn("a full listing of pods found changes that the watch missed", "differences", differences)
	}
	j.metrics.healed.WithLabelValues(j.name).Add(float64(differences))
}

// End resets the journal and deletes the source's gauges.
func (j *Journal) End() {
	j.setProblem(nil)
	j.metrics.unavailable.DeleteLabelValues(j.name)
	j.metrics.pods.DeleteLabelValues(j.name)
	j.unavailable, j.lastError, j.pods = false, "", 0
}
