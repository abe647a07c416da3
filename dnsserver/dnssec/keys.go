package dnssec

import (
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

// Keys is the immutable key set of a zone. Key roles depend only on the time, so servers with the
// same files roll over together without coordination.
type Keys struct {
	all      []*Key
	ttl      uint32
	withdraw bool
	now      atomic.Pointer[state] // cached by current
}

// state holds the key roles between two scheduled events.
type state struct {
	from, until time.Time
	// sets holds the apex DNSKEY, CDS and CDNSKEY records.
	sets map[uint16][]dns.RR
	// ksk signs the records in sets, and zone signs all others.
	ksk, zone   signers
	overdue     bool // no key-signing key is active, so a fallback key signs
	clockBehind bool // a key's creation time is more than a day in the future
}

// signers is a group of keys that each sign a record set. id identifies the group in cache keys.
type signers struct {
	keys []*Key
	id   string
}

// NewKeys returns a key set whose records have the given TTL. If withdraw is set, the zone asks the
// parent to remove its DS records (RFC 8078 section 4) so that signing can be turned off.
func NewKeys(keys []*Key, ttl time.Duration, withdraw bool) (*Keys, error) {
	if !slices.ContainsFunc(keys, (*Key).isKSK) {
		return nil, errors.New("no key-signing key (flags 257) for the parent's DS record; generate one with: rhumb keygen dnssec")
	}
	return &Keys{all: keys, ttl: uint32(ttl / time.Second), withdraw: withdraw}, nil
}

// Ends returns the first time, starting at now, when no key-signing key is scheduled to be active.
// It returns the zero time if one always is.
func (k *Keys) Ends(now time.Time) time.Time {
	for at := now; !at.IsZero(); {
		s := k.at(at)
		if s.overdue {
			return at
		}
		at = s.until
	}
	return time.Time{}
}

// Set returns the apex DNSKEY, CDS or CDNSKEY records, or nil if there are none of type rtype.
func (k *Keys) Set(now time.Time, rtype uint16) []dns.RR { return k.current(now).sets[rtype] }

// Changes returns the time of the next scheduled key event, or the zero time if there is none.
func (k *Keys) Changes(now time.Time) time.Time { return k.current(now).until }

// current returns the state at now, recomputing it only when a key event has been crossed.
func (k *Keys) current(now time.Time) *state {
	s := k.now.Load()
	if s == nil || !during(now, s.from, s.until) {
		s = k.at(now)
		k.now.Store(s)
	}
	return s
}

// at computes the state at the given time.
func (k *Keys) at(now time.Time) *state {
	s := &state{sets: map[uint16][]dns.RR{}}
	active, fallback := k.active(now)
	s.overdue = fallback != nil
	for _, key := range k.all {
		if known := key.Times.Created.Add(-backdate); !key.Times.Created.IsZero() {
			s.clockBehind = s.clockBehind || now.Before(known)
			s.bound(known, now)
		}
		for _, f := range key.Times.fields() {
			s.bound(*f.at, now)
		}
		if at := key.Times.publishTime(); !at.IsZero() {
			s.bound(at.Add(propagationDelay), now)
		}
		if key.published(now) || key == fallback {
			s.add(dns.Copy(key.DNSKEY), k.ttl)
		}
		if key.needsDS(now) && !k.withdraw {
			s.add(key.DS().ToCDS(), k.ttl)
			s.add(key.DNSKEY.ToCDNSKEY(), k.ttl)
		}
	}
	if k.withdraw {
		header := k.all[0].DNSKEY.Hdr
		header.Rrtype = dns.TypeCDS
		s.add(&dns.CDS{DS: dns.DS{Hdr: header, Digest: "00"}}, k.ttl)
		header.Rrtype = dns.TypeCDNSKEY
		s.add(&dns.CDNSKEY{DNSKEY: dns.DNSKEY{Hdr: header, Protocol: 3, PublicKey: "AA=="}}, k.ttl)
	}
	s.choose(active, now)
	return s
}

// active returns the keys that sign at the given time. If a forgotten date or a wrong clock leaves no
// key-signing key active, validating resolvers would reject the whole zone. In that case active adds an
// inactive key-signing key and also returns it as fallback. It picks the most recently activated one,
// or else the next to be activated.
func (k *Keys) active(now time.Time) (active []*Key, fallback *Key) {
	for _, key := range k.all {
		if key.active(now) {
			active = append(active, key)
		}
	}
	if slices.ContainsFunc(active, (*Key).isKSK) {
		return active, nil
	}
	for _, key := range k.all {
		if key.isKSK() && (fallback == nil || key.betterFallback(fallback, now)) {
			fallback = key
		}
	}
	return append(active, fallback), fallback
}

// betterFallback reports whether k is preferable to other as the fallback key.
func (k *Key) betterFallback(other *Key, now time.Time) bool {
	begun, late := !k.Times.Activate.After(now), k.Times.Activate.After(other.Times.Activate)
	if begun != !other.Times.Activate.After(now) {
		return begun
	}
	return begun == late
}

// bound narrows the state's validity interval, which contains now, so that it does not extend
// across the given key event.
func (s *state) bound(at, now time.Time) {
	switch {
	case at.IsZero():
	case at.After(now):
		if s.until.IsZero() || at.Before(s.until) {
			s.until = at
		}
	case at.After(s.from):
		s.from = at
	}
}

func (s *state) add(rr dns.RR, ttl uint32) {
	header := rr.Header()
	header.Ttl = ttl
	s.sets[header.Rrtype] = append(s.sets[header.Rrtype], rr)
}

// choose assigns the signing roles. Every active key-signing key signs the key records, so the
// chain of trust holds whichever DS record the parent has. Other records are signed once per
// algorithm (RFC 4035 section 2.2), by the best active key.
func (s *state) choose(active []*Key, now time.Time) {
	best := map[uint8]*Key{}
	for _, k := range active {
		if k.isKSK() {
			s.ksk.keys = append(s.ksk.keys, k)
		}
		if was := best[k.DNSKEY.Algorithm]; was == nil || k.better(was, now) {
			best[k.DNSKEY.Algorithm] = k
		}
	}
	s.zone.keys = slices.SortedFunc(maps.Values(best), func(a, b *Key) int { return int(a.DNSKEY.Algorithm) - int(b.DNSKEY.Algorithm) })
	s.ksk.computeID()
	s.zone.computeID()
}

// better reports whether k is preferable to other for signing zone data. A key that has propagated to
// all resolvers wins over one that has not, and if neither has, the key that was published first wins.
// After that, a zone-signing key wins over a key-signing key. The last tie-breaker is the later
// activation time.
func (k *Key) better(other *Key, now time.Time) bool {
	known := k.propagated(now)
	if known != other.propagated(now) {
		return known
	}
	if first, next := k.Times.publishTime(), other.Times.publishTime(); !known && !first.Equal(next) {
		return first.Before(next)
	}
	if k.isKSK() != other.isKSK() {
		return !k.isKSK()
	}
	return k.Times.Activate.After(other.Times.Activate)
}

// computeID sets id to a digest of the public keys, because key tags can collide.
func (s *signers) computeID() {
	h := sha256.New()
	for _, k := range s.keys {
		h.Write([]byte(k.DNSKEY.PublicKey + "\n"))
	}
	s.id = string(h.Sum(nil)[:8])
}

// signers returns the keys that sign record sets of type rtype.
func (s *state) signers(rtype uint16) *signers {
	if s.sets[rtype] != nil {
		return &s.ksk
	}
	return &s.zone
}
