package node

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Standalone serves the dashboard and the routes behind rhumb status for an agent that has no director.
type Standalone struct {
	// Backends lists the agent's backends. It may be replaced until the admin API serves.
	Backends func() backends.List
	// Logger is the agent's logger, through which its version and problems are found. It may be replaced likewise.
	Logger *slog.Logger
	// StatusUpTo returns the agent's status, in which adapters may be left out if there are more than so many names. It may
	// be replaced likewise.
	StatusUpTo func(names int) core.Status
	// Gateway is the URL on which the agent listens for clients. It may be set likewise.
	Gateway string

	status func() core.Status
	dashboardState
}

// NewStandalone adds the routes to m, an agent's admin API that is not serving yet. status returns the agent's status.
func NewStandalone(m *admin.Mux, status func() core.Status) *Standalone {
	s := &Standalone{status: status, Backends: func() backends.List { return backends.List{} }}
	s.Logger = diagnostics.Attach(nil, "")
	s.StatusUpTo = func(int) core.Status { return status() }
	s.events.Config(time.Now(), adminapi.Info, "Gateway started", "")
	s.mount(m, s.overview, s.problems)
	m.Handle("GET /api/v1/regions", func(*http.Request) (any, error) { return s.regions(snapshotOf(s.status(), time.Now())), nil })
	m.Handle("GET /api/v1/history", func(r *http.Request) (any, error) {
		return s.recorder.History(core.RegionID(r.FormValue("region")), core.ModelName(r.FormValue("model")), time.Now()), nil
	})
	return s
}

// Run samples the status and renews the overview until ctx is canceled.
func (s *Standalone) Run(ctx context.Context) error {
	for range wakeup.Every(ctx, sampleEvery) {
		now := time.Now()
		snapshot := s.snapshot(now)
		s.recorder.Sample(snapshot, now)
		s.events.Sampled(snapshot, now)
		s.assess(snapshot) // notes when findings begin, whether or not anybody reads them
		s.feed.Expire()
	}
	return nil
}

// Reloaded records the result of a reload for the event log and the dashboard. err is nil if it succeeded.
func (s *Standalone) Reloaded(err error) { s.reloaded(s.Logger, time.Now(), err) }

func (s *Standalone) problems() []adminapi.Finding {
	return overview.Reported(diagnostics.Of(s.Logger))
}

// maxShownNames is the number of names up to which the dashboard of a standalone agent lists its adapters.
const maxShownNames = 64

// snapshot returns the status for the dashboard.
func (s *Standalone) snapshot(now time.Time) core.Snapshot {
	return snapshotOf(s.StatusUpTo(maxShownNames), now)
}

func snapshotOf(status core.Status, now time.Time) core.Snapshot {
	return core.NewSnapshot([]core.Report{{Status: &status, Heard: now, Said: now}})
}

// regions returns a list with the agent's own region.
func (s *Standalone) regions(snapshot core.Snapshot) []adminapi.Region {
	status, now := snapshot.Reports[0].Status, snapshot.Reports[0].Heard
	r := adminapi.Region{
		ID: string(status.Region), State: director.Ready.String(), Confidence: 1, Heard: "local", Endpoints: []string{}, Models: []adminapi.Model{},
	}
	switch {
	case status.Stopping:
		r.State = director.Leaving.String()
	case status.Draining:
		r.State = director.Draining.String()
	}
	for i := range status.Models {
		r.Models = append(r.Models, modelToAPI(&status.Models[i], director.Supply{}))
	}
	all := []adminapi.Region{r}
	s.recorder.Annotate(all, snapshot, now)
	return all
}

func (s *Standalone) overview() *adminapi.Overview { return s.assess(s.snapshot(time.Now())) }

// assess builds the overview.
func (s *Standalone) assess(snapshot core.Snapshot) *adminapi.Overview {
	now := snapshot.Reports[0].Heard
	list := s.Backends().Shared()
	s.recorder.SetWaits(list.Pressure)
	hosted := list.Providers()
	findings := slices.Concat(s.problems(), overview.Providers(hosted), overview.WeightsDiffer.Warnings(list.MixedWeights))
	o := overview.Standalone(&s.regions(snapshot)[0], overview.Aliases(snapshot), &list, now, findings)
	o.Gateway = s.Gateway
	o.Providers, o.LeftOut = hosted, list.LeftOut
	o.Members = []diagnostics.Member{{Name: o.Director, Role: "agent", Report: diagnostics.Of(s.Logger)}}
	s.onsets.Stamp(o.Attention, now)
	o.LastEvent = s.events.Last()
	return o
}
