package override

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Standing is which words hold at a moment.
type Standing struct {
	// Holds has at most one word on each subject, in the order of subjects.
	Holds []Override `json:"holds"`
	// Lost are the words that would hold if somebody else had not said otherwise.
	Lost []Lost `json:"lost"`
	// Newest is the stamp after which the next word comes, on whatever subject.
	Newest Stamp `json:"newest,omitzero"`
}

// Lost is a word that lost against another.
type Lost struct {
	Override
	To  Override `json:"to"`
	Why string   `json:"why"`
}

// Why a word loses.
const (
	byLater = "the later of two concurrent overrides wins"
	byBlind = "a removal applies only to overrides that its owner had seen"
	byDrain = "a drain wins"
)

// Stand finds what holds at a time, whatever the order of the words, and however often
// each is given.
//
// A word holds until it expires or its subject is spoken of by somebody who had seen it.
// So who ends a drain ends the one he knows of, and not another that was said meanwhile
// on the other side of a broken link: on conflict drains win. Of other words on one
// subject that have not seen each other the latest holds, and a drain wins over a weight
// or pin of its region.
func Stand(all []Override, now time.Time) Standing {
	var s Standing
	if len(all) == 0 {
		return s // nearly always
	}
	about := map[string][]Override{}
	for _, o := range Merge(all, nil) {
		about[o.Subject()] = append(about[o.Subject()], o)
		s.Newest = max(s.Newest, o.At)
	}
	for _, words := range about {
		s.settle(words, now)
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

// compare is the order in which words are listed.
func (o Override) compare(p Override) int {
	return cmp.Or(cmp.Compare(o.Subject(), p.Subject()), cmp.Compare(p.At, o.At), cmp.Compare(o.Owner, p.Owner), cmp.Compare(o.Key(), p.Key()))
}

// settle finds which of the words on one subject holds.
func (s *Standing) settle(words []Override, now time.Time) {
	var seen Stamp
	for _, o := range words {
		seen = max(seen, o.Seen)
	}
	var open []Override
	for _, o := range words {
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
	for _, o := range words {
		if o.Lifts && o.At > open[0].At {
			s.Lost = append(s.Lost, Lost{o, open[0], byBlind})
		}
	}
}

// Answer gives a word the stamps of one that is said now by somebody who knows what
// stands, and the words on its subject that end with it.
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

// find is the word that holds on what is asked for, nil if there is none.
func (s *Standing) find(is func(*Override) bool) *Override {
	for i := range s.Holds {
		if is(&s.Holds[i]) {
			return &s.Holds[i]
		}
	}
	return nil
}

// Drained is the word that drains a region, nil if none does or it only begins to.
func (s *Standing) Drained(id regions.ID) *Override {
	return s.find(func(o *Override) bool { return o.Do == Drain && o.Region == id && o.Weight == 0 })
}

// Weighed is the word that weighs a region, of two the one that leaves it less; nil if none does. A
// drain that has just begun is one.
func (s *Standing) Weighed(id regions.ID) *Override {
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

// Pinned is the word that pins a model, nil if none does.
func (s *Standing) Pinned(m regions.ModelName) *Override {
	return s.find(func(o *Override) bool { return o.Do == Pin && o.Model != "" && o.Model == m })
}

// Frozen is the word that freezes the plan, nil if none does.
func (s *Standing) Frozen() *Override {
	return s.find(func(o *Override) bool { return o.Do == Freeze })
}

// Clients are the pins of clients, the narrowest first.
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

// PinOf is the narrowest of such pins that has a block of clients, nil if none does, and
// the widest part of scope around the block for which the same is true.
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
