package answers

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
)

// content is all that an answer says, and for which service: packed replies, which hang on it,
// have that one's name.
type content struct {
	places  [mostRegions]uint32    // by number; 0 behind the last
	also    [MostPlaces - 1]uint32 // the same, of those that A and AAAA records name
	other   uint32                 // the same, of the one that A records name where the first has no IPv4 address
	service uint32
	ttl     time.Duration
	stale   bool
	srv     bool
	halved  bool // the first two places are named alike
}

// The shelf has room for the answers of a thousand names in use, and takes some 70 MB when all of
// it is full of answers with all replies that can hang on them. Which place an answer has its
// content says. While a sixteenth is in use, nearly none has to go for another.
const (
	shelfPlaces = 1 << 12
	shelfDepth  = 4
)

// shelf has the answers that were asked for of late. It is read without waiting.
type shelf struct {
	last   atomic.Uint32
	places [shelfPlaces][shelfDepth]atomic.Pointer[kept]
}

type kept struct {
	content
	answer *dnsserver.Answer
}

// number is one that nothing else has.
func (s *shelf) number() uint32 { return s.last.Add(1) }

func (s *shelf) place(c *content) *[shelfDepth]atomic.Pointer[kept] {
	// Multiplication by odd numbers without a pattern mixes into the upper bits. Nobody from
	// outside chooses what is mixed.
	const one, other = 0x9E3779B97F4A7C15, 0xC2B2AE3D27D4EB4F
	sum := (uint64(c.places[0]) | uint64(c.places[1])<<32) * one
	sum = (sum>>32 ^ sum ^ uint64(c.places[2]^c.also[0]<<16) ^ uint64(c.service)<<32) * other
	sum = (sum>>32 ^ sum ^ uint64(c.ttl)) * one
	return &s.places[sum>>52%shelfPlaces]
}

// find gives the answer of a content, nil if it is not there.
func (s *shelf) find(c *content) *dnsserver.Answer {
	place := s.place(c)
	for i := range place {
		if k := place[i].Load(); k != nil && k.content == *c {
			return k.answer
		}
	}
	return nil
}

// keep puts an answer there. Of two who made the same at once, both get the one that is kept.
func (s *shelf) keep(c *content, a *dnsserver.Answer) *dnsserver.Answer {
	place, fresh := s.place(c), &kept{*c, a}
	for i := range place {
		if place[i].CompareAndSwap(nil, fresh) {
			return a
		}
		if k := place[i].Load(); k.content == *c {
			return k.answer
		}
	}
	place[rand.IntN(shelfDepth)].Store(fresh)
	return a
}
