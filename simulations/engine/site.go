package engine

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
	"github.com/rhumb-lb/rhumb/simulations/engine/network"
)

// Site is a world of one region, for loads that a drill file cannot describe. Its agents are those of any drill. Its caller
// supplies the pods, runs the clock, and sends each request straight to a gateway, so there are no directors or resolvers.
type Site struct {
	region *region
	models []core.ModelName
	calls  uint64
}

// SiteOptions describe a [Site].
type SiteOptions struct {
	Clock  *clock.Clock
	Seed   uint64
	Agents int
	// Every pod serves all Models. The Pods are ready from the start.
	Models []core.ModelName
	Pods   []PodSpec
	// Balance names the algorithm that chooses pods. Empty selects the default.
	Balance string
	// Forward makes the region a member of a fleet, which [Call.Forwarded] needs. No other region has its models.
	Forward bool
	// TunePool, if not nil, changes the default settings of each agent's pool.
	TunePool func(*pool.Options)
	// Observer gets the events of the gateways.
	Observer Observer

	// These turn a mechanism off, to measure its effect. Isolated agents do not hear each other. With TakesTurns, queues
	// serve keys in rotation, whatever places they hold.
	Isolated, TakesTurns bool
}

// NewSite starts a site's agents.
func NewSite(o SiteOptions) *Site {
	spec := simulations.Region{Name: "site", Agents: o.Agents}
	for _, name := range o.Models {
		spec.Models = append(spec.Models, simulations.Model{Name: name, Balance: o.Balance})
	}
	w := &World{
		drill:  &simulations.Drill{World: simulations.World{Regions: []simulations.Region{spec}, Resume: true, Forward: o.Forward}},
		policy: &Rhumb{}, clock: o.Clock, rng: rand.New(rand.NewPCG(o.Seed, 1)), observer: o.Observer,
		net:      network.New(network.Options{Regions: make([]network.Spot, 1)}),
		tunePool: o.TunePool, standalone: !o.Forward, isolated: o.Isolated, takesTurns: o.TakesTurns,
	}
	r := w.newRegion(0, &spec, core.Location{})
	w.regions, w.byName = []*region{r}, map[core.RegionID]*region{spec.Name: r}
	s := &Site{region: r, models: o.Models}
	for _, p := range o.Pods {
		s.addPod(p).state = up
	}
	r.startAgents()
	if o.Agents > 1 && !o.Isolated {
		w.Every(core.StatusEvery, s.shareStatuses)
	}
	return s
}

func (s *Site) addPod(spec PodSpec) *pod {
	return s.region.addPod(spec, &simulations.Model{Slots: spec.Slots}, s.models)
}

// shareStatuses gives each agent the others' latest statuses, which in a fleet it gets by gossip.
func (s *Site) shareStatuses() {
	now := s.region.w.clock.Time()
	var reports []core.Report
	for _, a := range s.region.agents {
		if status := a.heartbeat.status; status != nil {
			reports = append(reports, core.Report{Status: status, Heard: now, Said: now})
		}
	}
	view := core.NewSnapshot(reports)
	for _, a := range s.region.agents {
		a.view = view
	}
}

// podStartup is how long a site's new pod loads its models. Its first probe fails, so it gets a slow start.
const podStartup = 10 * time.Millisecond

// SetPods starts the pods that are new, and terminates those that are missing. A terminating pod finishes its requests.
func (s *Site) SetPods(specs []PodSpec) {
	r := s.region
	for _, p := range r.replicas("") {
		if !slices.ContainsFunc(specs, func(spec PodSpec) bool { return spec.ID == p.id }) {
			p.terminate(podGrace)
		}
	}
	for _, spec := range specs {
		if r.pod(spec.ID) == nil {
			s.addPod(spec).start(podStartup)
		}
	}
	r.syncPods()
}

// Pool returns the pool of the agent with the given index.
func (s *Site) Pool(agent int) *pool.Pool { return s.region.agents[agent].pool }

// ScaleFacts returns what an autoscaler would now read from the agent with the given index.
func (s *Site) ScaleFacts(agent int) *scale.Facts {
	a, now := s.region.agents[agent], s.region.w.clock.Time()
	return scale.NewFacts(now, true, a.local.Models(now), a.local.Traffic(now))
}
