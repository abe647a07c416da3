package dnssec

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// store keeps signatures by what they are of, those that are used. They lie in two maps: what is
// found in the old one is put into the young one, and once that has half of the size, it becomes
// the old one, and what that had is forgotten.
type store struct {
	size int

	mu         sync.RWMutex
	young, old map[string]*signatures
	budget     budget
}

// job is one record set to be signed.
type job struct {
	signer  *Signer
	by      *signers
	owner   string // in lower case
	set     []dns.RR
	now     time.Time
	passing bool
}

func (j *job) store() *store {
	if j.passing {
		return &j.signer.passing
	}
	return &j.signer.lasting
}

// find returns the signatures of the set, and makes them if there are none: once, however many
// ask at the same time. Those that are due are made anew by whoever comes first, and until that
// is done all others get the earlier ones.
func (j *job) find() (*signatures, error) {
	room := j.signer.rooms.Get().(*room)
	defer j.signer.rooms.Put(room)
	s, key := j.store(), room.describe(j.by.mark, j.owner, j.set)
	const tries = 3 // the second one fails only if others have another clock
	for range tries {
		found := s.get(key, j.now)
		if found == nil {
			break
		}
		found.once.Do(func() { j.make(found) })
		switch {
		case found.err != nil:
			return nil, found.err
		case !found.usable(j.now):
			s.forget(key, found)
			continue
		case j.now.Before(found.due) || !found.renewing.CompareAndSwap(false, true):
			return found, nil
		}
		if !s.allows(j.now) {
			found.renewing.Store(false)
			return found, nil
		}
		next := new(signatures)
		next.once.Do(func() { j.make(next) })
		s.put(string(key), next)
		return next, next.err
	}
	return nil, ErrBusy
}

// make makes the signatures, and remembers them as the latest of their owner and type.
func (j *job) make(sigs *signatures) {
	sigs.make(j.by, j.set, j.now)
	j.signer.metrics.signed(j.passing, len(j.by.keys))
	if !j.passing && sigs.err == nil {
		j.store().put(j.latest(), sigs)
	}
}

// latest names the last set of the owner and type that was signed.
func (j *job) latest() string {
	return string(binary.BigEndian.AppendUint16([]byte("latest "+j.by.mark), j.set[0].Header().Rrtype)) + j.owner
}

// earlier returns the last set of the owner and type that was signed, nil if there is none that
// can take this one's place.
func (j *job) earlier() *signatures {
	if j.passing || j.set[0].Header().Rrtype == dns.TypeNSEC { // that one denies what others asked for
		return nil
	}
	s, key := j.store(), j.latest()
	s.mu.RLock()
	defer s.mu.RUnlock()
	found := s.young[key]
	if found == nil {
		found = s.old[key]
	}
	if found == nil || !found.usable(j.now) {
		return nil
	}
	return found
}

// get returns what is there, or room for what is to be made; nil if it may not be made now.
func (s *store) get(key []byte, now time.Time) *signatures {
	s.mu.RLock()
	found := s.young[string(key)]
	s.mu.RUnlock()
	if found != nil {
		return found
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range []map[string]*signatures{s.young, s.old} {
		if found == nil {
			found = m[string(key)]
		}
	}
	if found == nil {
		if !s.budget.take(now) {
			return nil
		}
		found = new(signatures)
	}
	s.add(string(key), found)
	return found
}

// allows reports whether one more may be made.
func (s *store) allows(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.budget.take(now)
}

func (s *store) put(key string, sigs *signatures) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(key, sigs)
}

// add puts one into the young map, under mu.
func (s *store) add(key string, sigs *signatures) {
	if len(s.young) >= s.size/2 || s.young == nil {
		s.young, s.old = make(map[string]*signatures), s.young
	}
	s.young[key] = sigs
}

// forget drops signatures that can't be used any more, unless others have replaced them.
func (s *store) forget(key []byte, sigs *signatures) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range []map[string]*signatures{s.young, s.old} {
		if m[string(key)] == sigs {
			delete(m, string(key))
		}
	}
}

// room is memory in which sets are described, to be used again.
type room struct{ key, wire []byte }

func newRoom() any { return &room{make([]byte, 0, 512), make([]byte, 2048)} }

// describe returns all that a signature depends on, so that equal sets have equal descriptions,
// until the room is used again. Records keep their order, which is the same each time. How
// letters are written in a question plays no part.
func (r *room) describe(mark, owner string, set []dns.RR) []byte {
	header := set[0].Header()
	to := r.key[:0]
	to = append(to, mark...)
	to = binary.BigEndian.AppendUint16(to, header.Rrtype)
	to = binary.BigEndian.AppendUint32(to, max(leastTTL, header.Ttl))
	to = append(append(to, owner...), ' ')
	switch header.Rrtype {
	case dns.TypeA, dns.TypeAAAA:
		for _, rr := range set {
			if a, ok := rr.(*dns.A); ok {
				to = append(to, a.A.To4()...)
			} else {
				to = append(to, rr.(*dns.AAAA).AAAA...)
			}
		}
	case dns.TypeSOA: // its names are spelt as the question spells the zone
		soa := set[0].(*dns.SOA)
		to = append(append(to, strings.ToLower(soa.Ns+" "+soa.Mbox)...), 0)
		for _, n := range []uint32{soa.Serial, soa.Refresh, soa.Retry, soa.Expire, soa.Minttl} {
			to = binary.BigEndian.AppendUint32(to, n)
		}
	default:
		to = r.append(to, set)
	}
	r.key = to
	return to
}

// append appends the length and data of records as they are on the wire. They are packed as a
// message, since the library writes to records that it packs by themselves, and these are shared.
func (r *room) append(to []byte, set []dns.RR) []byte {
	msg := dns.Msg{Answer: set}
	wire, err := msg.PackBuffer(r.wire)
	if err != nil {
		return append(to, fmt.Sprint(set)...) // signing it will fail, too
	}
	const header, fixed = 12, 2 + 2 + 4 // of the message; type, class and TTL
	for at := header; at < len(wire); {
		for wire[at] != 0 {
			at += int(wire[at]) + 1
		}
		data := at + 1 + fixed
		at = data + 2 + int(binary.BigEndian.Uint16(wire[data:]))
		to = append(to, wire[data:at]...)
	}
	return to
}

// budget bounds what is made: burst at once, and rate a second in the long run.
type budget struct {
	burst, rate float64
	spent       float64
	at          time.Time
}

// take reports whether there is one left, and takes it.
func (b *budget) take(now time.Time) bool {
	if past := now.Sub(b.at); past > 0 {
		b.spent = max(0, b.spent-past.Seconds()*b.rate)
	}
	b.at = now
	if b.spent+1 > b.burst {
		return false
	}
	b.spent++
	return true
}
