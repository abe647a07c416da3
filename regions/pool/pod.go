package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/outlier"
)

// pod is one server, of the current set or with requests left from an earlier
// one.
type pod struct {
	id        regions.PodID // as in spec
	lastClaim uint64
	seats     []*seat
	draw      uint32
	lastAside uint64
	spec      *regions.Pod // replaced, never changed
}

// seat is one pod's part in one model's pool. What a claim looks at comes first: it looks
// at every pod, and those of a large pool are not in the processor's nearest memory.
type seat struct {
	pod *pod
	// listed is whether the current set has this model on this pod. A seat that
	// is not listed is kept only until its last request ends.
	listed   bool
	ending   bool             // the pod is, by discovery's word
	suspect  bool             // by SetSuspect
	told     regions.PodState // by SetState
	slots    int              // that are believed
	pace     regions.Permille // by which its load counts; zero before it is known
	inFlight int
	foreign  []foreign
	said     report
	own      outlier.State // by the results of its requests

	model      *model
	doubts     int    // of its errors that another pod is asked about
	why        string // it was ejected the last time
	slow       bool   // that was for being slow
	configured int    // slots by discovery's word; 0 if it does not say
	source     regions.SlotsSource
	facts      regions.Facts
	life       *life

	aside   int // requests that take no slot
	claimed uint64
	ended   uint64
	served  uint64
	failed  uint64
	record  balance.Record
}

// life is the time in which a pod takes requests for a model without a break and has one
// load of it. Its fingerprint becomes known a moment after its beginning, to those requests
// too that were there before.
type life struct{ fingerprint regions.Fingerprint }

// model is one model's pool.
type model struct {
	name        regions.ModelName
	selector    balance.Selector
	seats       []*seat // by pod ID
	arrivals    uint64
	completions uint64
	residence   balance.Mean[regions.Micros]
	ttft        balance.Mean[regions.Micros] // of answers in parts
	first       balance.Mean[regions.Micros] // to the first byte of any answer
	usual       usual
	median      regions.Permille // of its pods' paces when they were last judged
	judged      int              // of how many pods
	full        time.Time        // since when no pod had a free slot; zero if one has
}

// state is what the seat is by all that is known: its probes' finding, unless
// discovery says that the pod ends, and where that would take requests what their
// results say.
func (s *seat) state() regions.PodState {
	switch {
	case !s.listed:
		return regions.PodDraining
	case s.ending && s.told != regions.PodGone:
		return regions.PodDraining
	case s.told.Takes():
		return s.own.Pod()
	default:
		return s.told
	}
}

// open is how many of the seat's slots new requests may take, zero if it takes
// none and positive if it does.
func (s *seat) open() int {
	if !s.state().Takes() {
		return 0
	}
	return s.own.Open(s.slots)
}

// candidate describes the seat to a selector, and says whether it has a free
// slot of the open ones.
func (s *seat) candidate(now time.Time, open int) (c balance.Candidate, room bool) {
	c = balance.Candidate{
		Pod: s.pod.id, LastClaim: s.pod.lastClaim, Draw: s.pod.draw,
		ModelInFlight: s.load(now) + s.unheard(now), ModelSlots: regions.Slots(open), Pace: s.pace, Record: &s.record,
	}
	all := open
	c.InFlight = c.ModelInFlight
	for _, other := range s.pod.seats {
		if other != s {
			all += other.open()
			c.InFlight += other.load(now) + other.unheard(now)
		}
	}
	c.Slots = regions.Slots(all)
	return c, c.ModelInFlight < open && c.InFlight < all
}

// trusted reports that nothing speaks against the pod at the moment. One that is not is given
// requests only when no other has a free slot.
func (s *seat) trusted() bool { return !s.suspect && s.doubts == 0 }

// claim counts a request that takes a slot.
func (s *seat) claim(now time.Time, o *Options) {
	s.inFlight++
	s.claimed++
	s.record.Claimed()
	s.step(now, outlier.Tick, o)
}

// release counts that it ended.
func (s *seat) release() {
	s.inFlight--
	s.ended++
}

// idle reports whether nothing is on the seat.
func (s *seat) idle() bool { return s.inFlight == 0 && s.aside == 0 }

// list makes the pod's seats those of spec and reports whether anything
// changed. Seats that are left out wait for their requests to end.
func (p *pod) list(spec regions.Pod, o *Options, find func(regions.ModelName) *model) bool {
	changed := p.spec != nil && p.spec.Terminating != spec.Terminating
	spec.Models = slices.Clone(spec.Models)
	p.spec, p.id = &spec, spec.ID
	for _, s := range p.seats {
		s.ending = spec.Terminating
		kept := slices.ContainsFunc(spec.Models, func(m regions.PodModel) bool { return m.Name == s.model.name })
		if s.listed && !kept {
			s.listed, changed = false, true
		}
	}
	for _, m := range spec.Models {
		s, of := p.seat(m.Name), find(m.Name)
		if s == nil {
			s = &seat{pod: p, model: of, ending: spec.Terminating}
			p.seats = append(p.seats, s)
			s.model.sit(s)
		}
		if !s.listed {
			// What was known of it ended when it left the set.
			s.listed, s.told, s.suspect, s.own, s.pace, changed = true, regions.PodGone, false, outlier.State{}, 0, true
			s.facts, s.life, s.said, s.foreign = regions.Facts{}, new(life), report{}, nil
			s.record.Forget()
		}
		s.configured = m.Slots
		changed = s.count(o) || changed
	}
	return changed
}

// unlist takes the pod out of the set.
func (p *pod) unlist() {
	for _, s := range p.seats {
		s.listed = false
	}
}

// seat finds the pod's part in a model, listed or not.
func (p *pod) seat(name regions.ModelName) *seat {
	for _, s := range p.seats {
		if s.model.name == name {
			return s
		}
	}
	return nil
}

// sweep forgets the pod's seats that are neither listed nor in use, and reports
// whether any is left.
func (p *pod) sweep() bool {
	p.seats = slices.DeleteFunc(p.seats, func(s *seat) bool {
		ended := !s.listed && s.idle()
		if ended {
			s.model.rise(s)
		}
		return ended
	})
	return len(p.seats) > 0
}

// sit adds a seat in order of pod ID.
func (m *model) sit(s *seat) {
	i, _ := slices.BinarySearchFunc(m.seats, s, func(a, b *seat) int {
		return cmp.Compare(a.pod.id, b.pod.id)
	})
	m.seats = slices.Insert(m.seats, i, s)
}

// rise takes a seat away.
func (m *model) rise(s *seat) {
	if i := slices.Index(m.seats, s); i >= 0 {
		m.seats = slices.Delete(m.seats, i, i+1)
	}
}
