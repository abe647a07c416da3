package director

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Table is the immutable routing table: each cell's split over the regions, for each service. DNS answers, redirects
// and spillover targets all derive from it.
type Table struct {
	// Hash identifies the table: equal hashes give every client the same regions in the same order. It excludes
	// explanatory data such as waits, RTTs and reasons.
	Hash uint64
	Made time.Time // not part of the hash
	// TTL is how long clients may go on using an answer: [Inputs.TTL], but at least 5 s.
	TTL     time.Duration
	Regions []Place // sorted by ID
	// Services are by model; core.Apex is the zone's apex.
	Services map[core.ModelName]*Service
	// Orders are the operator overrides that were active at planning time.
	Orders override.Standing

	cells map[core.CellID]int // index into Service.rows
	pins  []override.Override // client pins, longest prefix first
	hosts map[string]*Table   // hosts that have rules, by label
	// primaryHosts maps models to the label of their primary host.
	primaryHosts map[core.ModelName]string
	boundModels  map[core.ModelName]core.Residency // restrictions of the primary hosts
	rehome       map[rehomeKey]rehomeRequest       // set by [Rehomer.Observe]
}

// Place is a region's entry in the table.
type Place struct {
	ID        core.RegionID
	Location  core.Location
	Endpoints []core.Endpoint
	Verdict   Verdict
	// Geographies and Restricted are those of [core.Region].
	Geographies []string `json:",omitempty"`
	Restricted  bool     `json:",omitempty"`
}

// Service is the routing plan for one model.
type Service struct {
	Model core.ModelName
	// Supply is indexed like Table.Regions.
	Supply []Supply
	// AllLost is set if no region is healthy. Clients are then still sent to the unhealthy regions, since an
	// attempt is better than an empty answer.
	AllLost bool
	// Barred is set if operators have drained every region that has the model and is not lost.
	Barred bool
	// Residency is the restriction of the host whose rules apply.
	Residency core.Residency `json:",omitempty"`

	ttl    time.Duration // of answers
	host   *Host         // the host whose rules apply, or nil
	pinned int           // index of the region that the model is pinned to, or -1
	rows   []row
	// holders lists the regions in which each client network has conversations; see conversing.go.
	holders map[core.NetworkTag][]uint16
	// followed is set if an adapter or an idle model uses this model's plan, but is served in only some of its regions. Those
	// need not be the nearest, so spillover rows then list more targets.
	followed bool
}

// Tier ranks a region's ability to serve a model. Only the best non-empty tier gets traffic; the others are
// failover candidates.
type Tier uint8

// The tiers, best first.
const (
	Fit    Tier = iota // ready, with pods for the model
	Shaky              // has pods for the model, but is leaving, unreachable or failing, or its certificate has expired
	Empty              // up, but has no pod for the model
	Silent             // lost
	Closed             // drained by an operator; ranks before Silent while it is up and has pods
	Absent             // has not recently reported the model, or has no address
)

// Supply is one region's capacity and load for a service.
type Supply struct {
	Tier     Tier
	Capacity core.MilliSlots // slots, reduced while the region's health is in doubt
	Load     core.MilliSlots // in-flight plus queued requests, as used by the plan
	Lasting  core.MilliSlots // Load without short spikes
	Now      core.MilliSlots // latest reported load, even in a frozen plan
	Free     core.MilliSlots // current capacity minus Now
	Home     core.MilliSlots // load for which this is the nearest best-tier region
	Given    core.MilliSlots // load assigned by the plan
	Planned  core.MilliSlots // expected load, including traffic that the plan cannot steer
	Wait     core.Micros     // expected time in queue
	// Residence is the service time: how long a request holds a slot. It is 0 if unknown.
	Residence core.Micros
	// Failing is the fraction of Capacity that takes only overflow because the region's pods fail or stall
	// requests: all of it while they do, and then falling to zero.
	Failing core.Permille
	// Aside is like [Verdict.Aside], but for this model alone: the fraction of Capacity that takes only overflow because its pods
	// have crashed. It follows from Crashes, which is [Crashes.Count].
	Aside   core.Permille `json:",omitempty"`
	Crashes int           `json:",omitempty"`
	// TTFT is the typical time to first token of the region's own prompts, or 0 if unknown. Slowdown is added to
	// the RTT of a region whose first tokens or whole requests are slower than elsewhere; see slowdown.go.
	TTFT, Slowdown core.Micros

	// lull is Lasting minus the average load. It keeps the plan from changing with each dip in load, but shedding ignores it.
	lull core.MilliSlots
	// backlog means that requests of low priority are queued. They may spill over to distant regions too.
	backlog bool
	// hasTroubledModel means, for the apex, that one of the region's models is full, slow or failing.
	hasTroubledModel bool
	// stillServes means that the region is drained, but is up and has pods.
	stillServes bool
	// status is the region's report on the model, or nil. pods counts those in rotation.
	status          *core.ModelStatus
	pods            int64
	hasLearnedSlots bool
	// pooled and stickyShare are explained in pooling.go. helps means that the region is healthy and not slow, so others may send
	// it requests just to finish them sooner. seeksHelp means that it is healthy, and that its gateways can forward requests cheaply.
	pooled, helps, seeksHelp bool
	stickyShare              core.Permille
	// usesCaches means that the region's clients rely on its prefix caches. conversing lists the client networks that stay with
	// their conversations; see conversing.go.
	usesCaches bool
	conversing []core.NetworkTag
}

// precedence is the order of the tiers, with room between them. Lower is better.
type precedence uint8

func (t Tier) precedence() precedence { return 2 * precedence(t) }

func (s *Supply) precedence() precedence {
	if s.Tier == Closed && s.stillServes {
		return Silent.precedence() - 1
	}
	return s.Tier.precedence()
}

// Target returns the load at which clients start to overflow to other regions.
func (s *Supply) Target() core.MilliSlots {
	return core.MilliSlots(mulDiv(int64(s.Capacity), supplyTarget, million))
}

// untroubled reports whether the region can keep its load, and is not slow, failing or held down for crashes.
func (s *Supply) untroubled() bool {
	return s.Load < s.MostKept() && s.Failing == 0 && s.Aside == 0 && s.Slowdown == 0 && !s.hasTroubledModel
}

// row is one cell's split and failover order.
type row struct {
	buckets *buckets
	turns   *buckets      // buckets in rotation order, for resolvers that send no client subnet; may be nil
	sum     uint64        // a hash of the buckets
	ranked  []uint16      // regions of the service, best first
	rtt     []core.Micros // by index into Table.Regions
	pure    bool          // every bucket is the same region
	holds   bool          // networks with conversations may stay in a nearer region than that of their bucket
	// exploreTo is one more than the index of the region to which a few clients are sent to measure its RTT, or 0
	// for none.
	exploreTo uint16
	moved     *move // for the apex: why clients go elsewhere than they would in an idle fleet; may be nil
}

// addressable reports whether the region has an IP address to return.
func (p *Place) addressable() bool {
	return len(p.Endpoints) > 0 && len(p.Endpoints[0].Addrs) > 0
}

// Place returns a region's entry, or nil.
func (t *Table) Place(id core.RegionID) *Place {
	if i := indexOf(t.Regions, id); i >= 0 {
		return &t.Regions[i]
	}
	return nil
}

// Supply returns a region's supply for a model. Its tier is [Absent] if the table lacks either.
func (t *Table) Supply(id core.RegionID, m core.ModelName) Supply {
	if s, i := t.Services[m], indexOf(t.Regions, id); s != nil && i >= 0 {
		return s.Supply[i]
	}
	return Supply{Tier: Absent}
}

// Away returns the estimated RTT from a cell to each region, or nil for an unknown cell or model.
func (t *Table) Away(m core.ModelName, cell core.CellID) []core.Micros {
	c, known := t.cells[cell]
	if s := t.Services[m]; s != nil && known {
		return s.rows[c].rtt
	}
	return nil
}

// Split returns a cell's split for a model, or false if no region has the model.
func (t *Table) Split(m core.ModelName, cell core.CellID) (Split, bool) {
	c, known := t.Cell(cell)
	s := t.Services[m]
	if s == nil || !known {
		return Split{}, false
	}
	split := s.Split(c)
	return split, split.Draw != nil
}

// indexOf returns a region's index in places, or -1.
func indexOf(places []Place, id core.RegionID) int {
	return slices.IndexFunc(places, func(p Place) bool { return p.ID == id })
}

// Models lists the models of the table in order, without the apex.
func (t *Table) Models() []core.ModelName {
	out := make([]core.ModelName, 0, len(t.Services))
	for m := range t.Services {
		if m != core.Apex {
			out = append(out, m)
		}
	}
	slices.Sort(out)
	return out
}

// Choice returns the candidates for routing individual networks by measured RTT. serving lists the
// regions that serve the largest number of the given common models (or of all models, if none are
// given). open lists those that currently accept all their nearest clients; see [Table.Beside].
func (t *Table) Choice(common []core.ModelName) (serving, open []core.RegionID) {
	if len(common) == 0 {
		common = t.Models()
	}
	has, room, most := make([]int, len(t.Regions)), make([]int, len(t.Regions)), 1
	for _, m := range common {
		s := t.Services[m]
		if s == nil {
			continue
		}
		for i, well := range t.Beside(s) {
			if s.Supply[i].Tier != Absent {
				has[i]++
			}
			if most = max(most, has[i]); well {
				room[i]++
			}
		}
	}
	for i := range t.Regions {
		if has[i] == most {
			serving = append(serving, t.Regions[i].ID)
		}
		if room[i] == most && t.Orders.Frozen() == nil {
			open = append(open, t.Regions[i].ID)
		}
	}
	return serving, open
}

// hash returns a hash of everything in the table that affects routing.
func (t *Table) hash() uint64 {
	d := newDigest()
	d.num(uint64(t.TTL))
	d.num(uint64(len(t.cells)))
	d.num(uint64(len(t.Regions)))
	for _, p := range t.Regions {
		d.str(string(p.ID))
		for _, label := range p.Geographies {
			d.str(label)
		}
		d.num(uint64(p.Verdict.State))
		d.num(uint64(len(p.Endpoints)))
		for _, e := range p.Endpoints {
			d.str(e.URL())
			d.num(uint64(len(e.Addrs)))
			for _, a := range e.Addrs {
				d.str(a.String())
			}
		}
	}
	d.num(uint64(len(t.pins)))
	for _, o := range t.pins {
		d.str(o.Clients.String())
		d.str(string(o.Region))
	}
	for _, m := range append([]core.ModelName{core.Apex}, t.Models()...) {
		if s := t.Services[m]; s != nil {
			s.digest(d)
		}
	}
	for _, label := range slices.Sorted(maps.Keys(t.hosts)) {
		d.str(label)
		for _, m := range append([]core.ModelName{core.Apex}, t.hosts[label].Models()...) {
			if s := t.hosts[label].Services[m]; s != nil {
				s.digest(d)
			}
		}
	}
	return d.sum()
}

func (s *Service) digest(d *digest) {
	d.str(string(s.Model))
	for _, flag := range [...]bool{s.AllLost, s.Barred} {
		if flag {
			d.num(1)
		} else {
			d.num(0)
		}
	}
	if s.best() != Absent {
		d.num(uint64(s.ttl))
	}
	for _, r := range s.rows {
		if r.buckets == nil {
			continue // no region has the service
		}
		d.num(r.sum)
		d.num(uint64(len(r.ranked)))
		var some uint64 // packs four indices
		for i, region := range r.ranked {
			if some = some<<16 | uint64(region); i%4 == 3 {
				d.num(some)
				some = 0
			}
		}
		d.num(some)
		d.num(uint64(r.exploreTo))
	}
	if slices.ContainsFunc(s.rows, func(r row) bool { return r.holds }) {
		for i := range s.Supply {
			for _, tag := range s.Supply[i].conversing {
				d.num(uint64(i)<<16 | uint64(tag))
			}
		}
	}
}
