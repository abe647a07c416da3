package node

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/dashboard"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/internal/backends"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admin"
)

// Standalone serves the dashboard and the routes behind rhumb status for an agent that has no director.
type Standalone struct {
	// Backends lists the agent's backends. It may be replaced until the admin API serves.
	Backends func() backends.List

	status   func() regions.Status
	recorder overview.Recorder
	events   overview.Log
	onsets   overview.Onsets
	feed     *dashboard.Feed
	rejected atomic.Bool // the last reload failed
}

// NewStandalone adds the routes to m, an agent's admin API that is not serving yet. status returns the agent's status.
func NewStandalone(m *admin.Mux, status func() regions.Status) *Standalone {
	s := &Standalone{status: status, Backends: func() backends.List { return backends.List{} }}
	s.feed = dashboard.NewFeed(func() any { return s.overview() })
	s.events.Config(time.Now(), adminapi.Info, "Gateway started", "")
	dashboard.Mount(m)
	m.Handle("GET /api/v1/overview", func(*http.Request) (any, error) { return s.feed.JSON() })
	m.HandleHTTP("GET /api/v1/stream", s.feed.Stream(m.Allows))
	m.Handle("GET /api/v1/regions", func(*http.Request) (any, error) { return s.regions(time.Now()), nil })
	m.Handle("GET /api/v1/events", func(r *http.Request) (any, error) { return s.events.Events(r.FormValue("region")), nil })
	m.Handle("GET /api/v1/history", func(r *http.Request) (any, error) {
		return s.recorder.History(regions.ID(r.FormValue("region")), regions.ModelName(r.FormValue("model")), time.Now()), nil
	})
	m.Handle("GET /api/v1/warnings", func(*http.Request) (any, error) {
		warnings := []string{}
		for _, f := range s.findings() {
			warnings = append(warnings, f.Title)
		}
		return warnings, nil
	})
	return s
}

// Run samples the status and renews the overview until ctx is canceled.
func (s *Standalone) Run(ctx context.Context) error {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for {
		now := time.Now()
		snapshot := s.snapshot(now)
		s.recorder.Sample(snapshot, now)
		s.events.Sampled(snapshot, now)
		s.overview() // notes when findings begin, whether or not anybody reads them
		s.feed.Expire()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Reloaded records the result of a reload for the event log and the dashboard. err is nil if it succeeded.
func (s *Standalone) Reloaded(err error) {
	s.rejected.Store(err != nil)
	if err != nil {
		s.events.Config(time.Now(), adminapi.Warning, "Configuration reload rejected", err.Error())
	} else {
		s.events.Config(time.Now(), adminapi.Info, "Configuration reloaded", "")
	}
}

func (s *Standalone) snapshot(now time.Time) regions.Snapshot {
	status := s.status()
	return regions.NewSnapshot([]regions.Report{{Status: &status, Heard: now, Said: now}})
}

// regions returns a list with the agent's own region.
func (s *Standalone) regions(now time.Time) []adminapi.Region {
	snapshot := s.snapshot(now)
	status := snapshot.Reports[0].Status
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

func (s *Standalone) overview() *adminapi.Overview {
	now := time.Now()
	hosted := s.Backends().Providers()
	o := overview.Standalone(&s.regions(now)[0], overview.Aliases(s.snapshot(now)), now, append(s.findings(), overview.Providers(hosted)...))
	o.Providers = hosted
	s.onsets.Stamp(o.Attention, now)
	o.LastEvent = s.events.Last()
	return o
}

func (s *Standalone) findings() []adminapi.Finding {
	if !s.rejected.Load() {
		return nil
	}
	return []adminapi.Finding{
		overview.ConfigRejected.Finding(adminapi.Warning, "Configuration reload rejected", "The gateway runs with its previous settings. The events give the reason."),
	}
}
