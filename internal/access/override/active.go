package override

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Standing is the set of overrides active at one time.
type Standing struct {
	// Holds lists the active overrides, at most one per subject (an action and
	// its target), sorted by subject.
	Holds []Override `json:"holds"`
	// Lost lists the overrides that are inactive because they lost a conflict.
	Lost []Lost `json:"lost"`
	// Newest is the latest timestamp of any override. New overrides must be
	// later.
	Newest Stamp `json:"newest,omitzero"`
}

// Lost is an override that is inactive because it lost a conflict to the
// override in To.
type Lost struct {
	Override
	To  Override `json:"to"`
	Why string   `json:"why"`
}

// These are the values of Lost.Why, which explain how a conflict was decided.
const (
	byLater  = "the later of two concurrent overrides wins"
	byUnseen = "a removal applies only to overrides that its owner had seen"
	byDrain  = "a drain wins"
)

// Stand returns the overrides active at now. Order and duplicates in all do not
// matter.
//
// An override is active until it expires or is superseded by an operator who
// had seen it. Removing a drain therefore does not cancel one issued
// concurrently across a network partition. Among concurrent overrides on one
// subject the latest wins, and a drain wins over a weight or pin for its
// region.
func Stand(all []Override, now time.Time) Standing {
	var s Standing
	if len(all) == 0 {
		return s // the common case
	}
	about := map[string][]Override{}
	for _, o := range Merge(all, nil) {
		about[o.Subject()] = append(about[o.Subject()], o)
		s.Newest = max(s.Newest, o.At)
	}
	for _, overrides := range about {
		s.resolve(overrides, now)
	}
	for i := 0; i < len(s.Holds); i++ {
		o := s.Holds[i]
		if d := s.Drained(o.Region); d != nil && o.Do != Drain {
			s.Lost = append(s.Lost, Lost{o, *d, byDrain})
			s.Holds = slices.Delete(s.Holds, i, i+1)
			i--
		}
	}
	slices.SortFunc(s.Holds, Override.compare)
	slices.SortFunc(s.Lost, func(a, b Lost) int { return a.compare(b.Override) })
	return s
}

// compare orders overrides by subject, then newest first.
func (o Override) compare(p Override) int {
	return cmp.Or(cmp.Compare(o.Subject(), p.Subject()), cmp.Compare(p.At, o.At), cmp.Compare(o.Owner, p.Owner), cmp.Compare(o.Key(), p.Key()))
}

// resolve picks the active override among those for one subject.
func (s *Standing) resolve(overrides []Override, now time.Time) {
	var seen Stamp
	for _, o := range overrides {
		seen = max(seen, o.Seen)
	}
	var open []Override
	for _, o := range overrides {
		if !o.Lifts && o.At > seen && now.Before(o.Expires) {
			open = append(open, o)
		}
	}
	if len(open) == 0 {
		return
	}
	slices.SortFunc(open, Override.compare)
	holds := open[0]
	if holds.Do == Drain {
		holds.Weight = holds.ramp(now)
	}
	s.Holds = append(s.Holds, holds)
	for _, o := range open[1:] {
		s.Lost = append(s.Lost, Lost{o, open[0], byLater})
	}
	for _, o := range overrides {
		if o.Lifts && o.At > open[0].At {
			s.Lost = append(s.Lost, Lost{o, open[0], byUnseen})
		}
	}
}

// Answer prepares a new override to supersede the known ones on its subject, by setting its At and
// Seen timestamps. It returns the prepared override and those that it supersedes.
func (s *Standing) Answer(o Override, now time.Time) (Override, []Override) {
	var ends []Override
	o.Seen = 0
	note := func(x Override) {
		if x.Subject() == o.Subject() {
			o.Seen, ends = max(o.Seen, x.At), append(ends, x)
		}
	}
	for _, x := range s.Holds {
		note(x)
	}
	for _, x := range s.Lost {
		note(x.Override)
	}
	o.At = Next(now, s.Newest)
	return o, ends
}

// find returns the first active override that matches, or nil.
func (s *Standing) find(is func(*Override) bool) *Override {
	for i := range s.Holds {
		if is(&s.Holds[i]) {
			return &s.Holds[i]
		}
	}
	return nil
}

// Drained returns the override that drains a region. It returns nil if there is
// none, or if a gradual drain has not reached zero yet.
func (s *Standing) Drained(id core.RegionID) *Override {
	return s.find(func(o *Override) bool { return o.Do == Drain && o.Region == id && o.Weight == 0 })
}

// Weighed returns the override that gives a region its lowest weight, or nil. A
// drain that is ramping down counts as a weight.
func (s *Standing) Weighed(id core.RegionID) *Override {
	var least *Override
	for i := range s.Holds {
		o := &s.Holds[i]
		weighs := o.Do == Weight || o.Do == Drain && o.Weight > 0
		if weighs && o.Region == id && (least == nil || o.Weight < least.Weight) {
			least = o
		}
	}
	return least
}

// Pinned returns the override that pins a model, or nil.
func (s *Standing) Pinned(m core.ModelName) *Override {
	return s.find(func(o *Override) bool { return o.Do == Pin && o.Model != "" && o.Model == m })
}

// Frozen returns the override that freezes the plan, or nil.
func (s *Standing) Frozen() *Override {
	return s.find(func(o *Override) bool { return o.Do == Freeze })
}

// Clients returns the active client pins, longest prefix first.
func (s *Standing) Clients() []Override {
	var out []Override
	for _, o := range s.Holds {
		if o.Clients.IsValid() {
			out = append(out, o)
		}
	}
	slices.SortStableFunc(out, func(a, b Override) int { return cmp.Compare(b.Clients.Bits(), a.Clients.Bits()) })
	return out
}

// PinOf returns the most specific pin that contains block, or nil. pins must come from
// [Standing.Clients]. same is the widest prefix within scope that contains block and in which every
// address gets the same pin.
func PinOf(pins []Override, block, scope netip.Prefix) (pin *Override, same netip.Prefix) {
	same = scope
	for i := range pins {
		p := pins[i].Clients
		switch {
		case p.Addr().Is4() != block.Addr().Is4():
		case p.Bits() <= block.Bits() && p.Contains(block.Addr()):
			if same.Bits() < p.Bits() {
				same = p
			}
			return &pins[i], same
		default:
			for same.Bits() < block.Bits() && same.Overlaps(p) {
				same = netip.PrefixFrom(block.Addr(), same.Bits()+1).Masked()
			}
		}
	}
	return nil, same
}
