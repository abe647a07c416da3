package agent

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// adminPod is a pod in the admin API. Values that the pod does not report are
// omitted.
type adminPod struct {
	ID       string `json:"id"`
	Model    string `json:"model"`
	State    string `json:"state"`
	Why      string `json:"why,omitempty"` // reason for the verdict
	Verdict  string `json:"verdict"`
	InFlight int    `json:"in_flight"`
	Slots    int    `json:"slots"`
	Source   string `json:"slots_source,omitempty"`
	Learned  int    `json:"slots_learned,omitempty"`
	Proven   int    `json:"proven_slots"`       // requests that it is stated or has shown to run at once
	Unproven bool   `json:"unproven,omitempty"` // it has never been full, and may run more
	Served   uint64 `json:"served"`
	Failed   uint64 `json:"failed"`

	Waiting *int     `json:"waiting,omitempty"`
	Active  *int     `json:"active,omitempty"`
	KV      *float64 `json:"kv_cache,omitempty"` // from 0 to 1
	Age     *float64 `json:"metrics_age_seconds,omitempty"`
	Version uint32   `json:"version,omitempty"`
	Config  string   `json:"config,omitempty"`  // hash of the model's configuration
	Engine  string   `json:"engine,omitempty"`  // engine that serves the OpenAI port
	Workers int      `json:"workers,omitempty"` // ready workers behind a router
	Ranks   int      `json:"ranks,omitempty"`   // data-parallel ranks among which the agent chooses
}

// adminPods lists the pool's pods with their latest metrics.
func (a *Agent) adminPods() []adminPod {
	out := []adminPod{}
	for _, p := range a.pool.Pods() {
		row := adminPod{
			ID: string(p.ID), Model: string(p.Model), State: p.State.String(), Why: p.Why, Verdict: p.Verdict.String(), Engine: a.engine(p.ID),
			InFlight: p.InFlight, Slots: p.Slots, Served: p.Served, Failed: p.Failed, Workers: p.Workers,
			Proven: p.Proven, Unproven: p.Unproven, Ranks: p.Ranks,
		}
		if r, known := a.signals.Reading(p.ID, p.Model); known {
			row.add(&r)
		}
		out = append(out, row)
	}
	return out
}

func (p *adminPod) add(r *signals.Reading) {
	f := &r.Facts
	p.Source, p.Learned = r.SlotsSource(), r.Learned
	if f.Waiting >= 0 {
		p.Waiting = &f.Waiting
	}
	if f.Active >= 0 {
		p.Active = &f.Active
	}
	if r.Full >= 0 {
		p.KV = new(float64(r.Full) / float64(core.Whole))
	}
	if r.Age >= 0 {
		p.Age = new(r.Age.Seconds())
	}
	if f.Fingerprint != (core.Fingerprint{}) {
		p.Version, p.Config = f.Fingerprint.Version, fmt.Sprintf("%016x", f.Fingerprint.ConfigHash)
	}
}

// adminEngine is the result of a pod's inspection in the admin API.
type adminEngine struct {
	Pod        core.PodID     `json:"pod"`
	KServe     bool           `json:"kserve"`
	Engine     string         `json:"engine,omitempty"`
	HealthPath string         `json:"health_path,omitempty"`
	Metrics    engine.Metrics `json:"metrics,omitzero"`
	Models     []engine.Model `json:"models,omitempty"`
}

func (a *Agent) adminEngines() []adminEngine {
	out := []adminEngine{}
	for _, p := range a.catalog.Load().Pods {
		s := a.inventory.Server(p.ID)
		out = append(out, adminEngine{p.ID, s.KServe, s.Engine.Name, s.Engine.HealthPath, s.Engine.Metrics, s.Models})
	}
	return out
}

// adminModel is a model in the admin API.
type adminModel struct {
	Name       string  `json:"name"`
	Pods       int     `json:"pods_taking"`
	SlotsMilli int64   `json:"slots_milli"`
	InFlight   uint32  `json:"in_flight"`
	Queued     uint32  `json:"queued"`
	WaitMS     float64 `json:"wait_ms"`
	TTFTMS     float64 `json:"ttft_ms"`
}

// Admin returns the admin API. Routes may be added to it until it starts to serve.
func (a *Agent) Admin() *admin.Mux { return a.admin }

func (a *Agent) adminMux() *admin.Mux {
	m := admin.NewMux(a.opts.Registry, a.checkLiveness, a.log)
	m.SetLiveness(a.watchdog.Check)
	a.watchdog.Register(a.opts.Registry)
	m.HandleReadiness(a.checkReadiness)
	m.HandleProfiles()
	m.OpenWhile(func() bool { return a.access.Load().report.Open })
	m.Handle("GET /api/v1/pods", func(*http.Request) (any, error) { return a.adminPods(), nil })
	m.Handle("GET /api/v1/engines", func(*http.Request) (any, error) { return a.adminEngines(), nil })
	m.Handle("GET /api/v1/models", func(*http.Request) (any, error) {
		out := []adminModel{}
		for _, s := range a.pool.Models(a.opts.Now(), a.local.Queue.Waiting()) {
			out = append(out, adminModel{string(s.Name), s.Pods.Taking(), int64(s.Slots), s.InFlight, s.Queued,
				float64(s.Wait) / 1000, float64(s.TTFT) / 1000})
		}
		return out, nil
	})
	m.Handle("GET /api/v1/names", func(*http.Request) (any, error) { return a.names.table.Load().Summaries(), nil })
	m.Handle("GET /api/v1/usage", a.adminUsage)
	m.Handle("GET /api/v1/usage/preview", func(r *http.Request) (any, error) { return a.records.prices().ServePreview(r) })
	a.mountRecent(m.Handle)
	if a.gossip != nil {
		operator.MountChanges(m, a.gossip)
	}
	m.Handle("GET /api/v1/drain", func(*http.Request) (any, error) { return a.drainedBy(), nil })
	m.Handle("POST /api/v1/drain", func(r *http.Request) (any, error) {
		var in struct {
			Draining *bool  `json:"draining"`
			Reason   string `json:"reason"`
		}
		if err := admin.Read(r, &in); err != nil {
			return nil, err
		}
		if in.Draining == nil {
			return nil, admin.Invalid(`want {"draining": true|false, "reason": "..."}`)
		}
		if *in.Draining && in.Reason == "" {
			return nil, admin.Invalid("a drain needs a reason: set the \"reason\" field")
		}
		if !*in.Draining && a.drainedBy().isLasting {
			return nil, admin.Invalid("the region is drained by the setting agent.draining; remove that setting")
		}
		a.Drain(*in.Draining, in.Reason)
		return a.drainedBy(), nil
	})
	return m
}

// checkLiveness backs /healthz, and fails once shutdown has begun. Whether this
// agent can serve is reported by /readyz, and whether the region can by /v2/health/ready.
func (a *Agent) checkLiveness() error {
	if at := a.stopped.Load(); at != 0 {
		return errors.New("stopping since " + time.Unix(0, at).UTC().Format(time.RFC3339))
	}
	return nil
}
