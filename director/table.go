package director

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Table is the routing table: every client cell's fractions over the regions,
// for each service. It is immutable. DNS, the redirector and, by spill rows, the
// gateways answer from the same one.
type Table struct {
	// Hash names the table: equal hashes give every client the same regions in the
	// same order. Waits and distances, which only explain, are not in it.
	Hash    uint64
	Made    time.Time // not part of the hash
	TTL     time.Duration
	Regions []Place // sorted by ID
	// Services are by model; regions.Apex is the zone's apex.
	Services map[regions.ModelName]*Service
	// Orders are the operators' words that it was made by.
	Orders override.Standing

	cells map[regions.CellID]int // index into Service.rows
	pins  []override.Override    // of clients, the narrowest first
	hosts map[string]*Table      // by label, of those with rules of their own
	// speakers are the hosts whose rules are a model's own.
	speakers map[regions.ModelName]string
}

// Place is a region as the table needs it.
type Place struct {
	ID        regions.ID
	Location  regions.Location
	Endpoints []regions.Endpoint
	Verdict   Verdict
}

// Service is how one model is served.
type Service struct {
	Model regions.ModelName
	// Supply is by index into Table.Regions.
	Supply []Supply
	// AllLost is set where no region is fit and all are answered with as if
	// they were: better an attempt than an empty answer.
	AllLost bool
	// Barred is set where an operator drains every region that has the model.
	Barred bool

	ttl    []time.Duration // by index into Table.Regions, of the answers that name it first
	host   *Host           // whose rules hold, if it is not all alike
	pinned int             // index into Table.Regions of where an operator sends all, -1 if nowhere
	rows   []row
}

// Tier ranks how fit a region is for a service; only the best tier that is not
// empty gets fractions, the next ones are there to fail over to.
type Tier uint8

// The tiers, best first.
const (
	Fit    Tier = iota // ready, with pods for the model
	Shaky              // with pods for the model, but leaving or not to be connected to
	Empty              // there, but without a pod for the model
	Silent             // lost
	Closed             // drained by an operator
	Absent             // has not had the model for long, or has no address
)

// Supply is one region's part in a service.
type Supply struct {
	Tier     Tier
	Capacity regions.MilliSlots // slots that can be used, by confidence
	Load     regions.MilliSlots // in-flight and queued that the plan rests on
	Lasting  regions.MilliSlots // the same without what is gone before clients can be sent elsewhere for it
	Now      regions.MilliSlots // load as last reported, also where a frozen plan rests on an earlier one
	Free     regions.MilliSlots // what is left of the slots by that
	Home     regions.MilliSlots // load whose nearest region of the best tier it is
	Given    regions.MilliSlots // load that the plan gives it
	Planned  regions.MilliSlots // load that it is to have by that, with those whom no plan moves
	Wait     regions.Micros     // expected time in queue
	// Residence is for how long a request has a slot, 0 if nobody knows.
	Residence regions.Micros
}

// Target is the load from which on the plan has those clients go elsewhere who lose least by it.
func (s *Supply) Target() regions.MilliSlots {
	return regions.MilliSlots(mulDiv(int64(s.Capacity), supplyTarget, million))
}

// row is one cell's fractions and, for failover, all candidates in order.
type row struct {
	buckets *buckets
	turns   *buckets         // of those who stand for many; nil if they are none of these
	sum     uint64           // a hash of the buckets
	ranked  []uint16         // regions of the service, best first
	rtt     []regions.Micros // by index into Table.Regions
	pure    bool             // every bucket is the same region
	// scouts is one more than the region to which the cell's scouts go, 0 if they go where all do.
	scouts uint16
}

// addressable reports whether clients can be told where the region is.
func (p *Place) addressable() bool {
	return len(p.Endpoints) > 0 && len(p.Endpoints[0].Addrs) > 0
}

// Place finds a region of the table, nil if it is not there.
func (t *Table) Place(id regions.ID) *Place {
	if i := indexOf(t.Regions, id); i >= 0 {
		return &t.Regions[i]
	}
	return nil
}

// Away is how far a cell's clients are from each of the table's regions, as it was estimated; nil
// of a cell or model that the table does not know.
func (t *Table) Away(m regions.ModelName, cell regions.CellID) []regions.Micros {
	c, known := t.cells[cell]
	if s := t.Services[m]; s != nil && known {
		return s.rows[c].rtt
	}
	return nil
}

// Split is how a cell's clients are divided for a model. It is false where nobody has the model.
func (t *Table) Split(m regions.ModelName, cell regions.CellID) (Split, bool) {
	c, known := t.Cell(cell)
	s := t.Services[m]
	if s == nil || !known {
		return Split{}, false
	}
	split := s.Split(c)
	return split, split.Draw != nil
}

// indexOf is a region's index among places, -1 if it is not there.
func indexOf(places []Place, id regions.ID) int {
	return slices.IndexFunc(places, func(p Place) bool { return p.ID == id })
}

// Models lists the models of the table in order, without the apex.
func (t *Table) Models() []regions.ModelName {
	out := make([]regions.ModelName, 0, len(t.Services))
	for m := range t.Services {
		if m != regions.Apex {
			out = append(out, m)
		}
	}
	slices.Sort(out)
	return out
}

// Choice are the regions among which single networks are sent by their own round trips, whatever they ask
// for: those that have most of the common models, or of all while none are known to be. Open are those of them
// that get whoever is nearest to them now: see [Table.Beside].
func (t *Table) Choice(common []regions.ModelName) (serving, open []regions.ID) {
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

// hash sums up all that decisions depend on.
func (t *Table) hash() uint64 {
	d := newDigest()
	d.num(uint64(t.TTL))
	d.num(uint64(len(t.cells)))
	d.num(uint64(len(t.Regions)))
	for _, p := range t.Regions {
		d.str(string(p.ID))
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
	for _, m := range append([]regions.ModelName{regions.Apex}, t.Models()...) {
		if s := t.Services[m]; s != nil {
			s.digest(d)
		}
	}
	for _, label := range slices.Sorted(maps.Keys(t.hosts)) {
		d.str(label)
		for _, m := range append([]regions.ModelName{regions.Apex}, t.hosts[label].Models()...) {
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
	for _, ttl := range s.ttl {
		d.num(uint64(ttl))
	}
	for _, r := range s.rows {
		if r.buckets == nil {
			continue // of a service that no region has
		}
		d.num(r.sum)
		d.num(uint64(len(r.ranked)))
		var some uint64 // four at once
		for i, region := range r.ranked {
			if some = some<<16 | uint64(region); i%4 == 3 {
				d.num(some)
				some = 0
			}
		}
		d.num(some)
		d.num(uint64(r.scouts))
	}
}
