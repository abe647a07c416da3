package dnssec

import (
	"crypto/sha256"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

// Keys are all keys of a zone, immutable. Which of them do what depends on the time alone, so
// that all servers with the same files change over together and with no other word.
type Keys struct {
	all      []*Key
	ttl      uint32
	withdraw bool
	now      atomic.Pointer[state] // as of the last question
}

// state is what holds between two changes of the keys.
type state struct {
	from, until time.Time
	// sets are the records at the zone's apex that keys bring: DNSKEY, CDS and CDNSKEY.
	sets map[uint16][]dns.RR
	// entry sign those sets, and zone all others.
	entry, zone signers
	overdue     bool // no key is meant to sign, and one does all the same
	unborn      bool // some key was made later than this, by so much that the clock is wrong
}

// signers sign a set together, each once. Their mark tells them from others.
type signers struct {
	keys []*Key
	mark string
}

// NewKeys returns a zone's keys; ttl is that of their records. With withdraw the parent is asked
// to remove its DS records (RFC 8078 section 4), after which the zone can become unsigned.
func NewKeys(keys []*Key, ttl time.Duration, withdraw bool) (*Keys, error) {
	if !slices.ContainsFunc(keys, (*Key).entry) {
		return nil, errors.New("no key-signing key (flags 257) for the parent's DS record; generate one with: rhumb keygen dnssec")
	}
	return &Keys{all: keys, ttl: uint32(ttl / time.Second), withdraw: withdraw}, nil
}

// Ends returns from when on no key is meant to sign, now if none is, or no time.
func (k *Keys) Ends(now time.Time) time.Time {
	for at := now; ; {
		s := k.at(at)
		if s.overdue || s.until.IsZero() {
			if !s.overdue {
				at = time.Time{}
			}
			return at
		}
		at = s.until
	}
}

// Set returns the records of a type that the keys bring to the zone's apex, nil if none.
func (k *Keys) Set(now time.Time, rtype uint16) []dns.RR { return k.current(now).sets[rtype] }

// Changes returns when keys next begin or cease to do something, or no time.
func (k *Keys) Changes(now time.Time) time.Time { return k.current(now).until }

// current is what holds now, worked out anew after a change only.
func (k *Keys) current(now time.Time) *state {
	s := k.now.Load()
	if s == nil || !during(now, s.from, s.until) {
		s = k.at(now)
		k.now.Store(s)
	}
	return s
}

// at works out what holds at a time.
func (k *Keys) at(now time.Time) *state {
	s := &state{sets: map[uint16][]dns.RR{}}
	active, heir := k.active(now)
	s.overdue = heir != nil
	for _, key := range k.all {
		if known := key.Times.Created.Add(-before); !key.Times.Created.IsZero() {
			s.unborn = s.unborn || now.Before(known)
			s.bound(known, now)
		}
		for _, f := range key.Times.fields() {
			s.bound(*f.at, now)
		}
		if at := key.Times.appears(); !at.IsZero() {
			s.bound(at.Add(settling), now)
		}
		if key.published(now) || key == heir {
			s.add(dns.Copy(key.DNSKEY), k.ttl)
		}
		if key.wanted(now) && !k.withdraw {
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

// active are the keys that sign. Were there no entry point among them, every validating resolver
// would refuse the zone, because of a date that somebody forgot or a clock that was set back: so
// the heir signs as well, which is the last that was to sign, or else the first that will.
func (k *Keys) active(now time.Time) (active []*Key, heir *Key) {
	for _, key := range k.all {
		if key.active(now) {
			active = append(active, key)
		}
	}
	if slices.ContainsFunc(active, (*Key).entry) {
		return active, nil
	}
	for _, key := range k.all {
		if key.entry() && (heir == nil || key.inherits(heir, now)) {
			heir = key
		}
	}
	return append(active, heir), heir
}

// inherits reports whether a key rather than another signs when none is to.
func (k *Key) inherits(other *Key, now time.Time) bool {
	begun, late := !k.Times.Activate.After(now), k.Times.Activate.After(other.Times.Activate)
	if begun != !other.Times.Activate.After(now) {
		return begun
	}
	return begun == late
}

// bound notes a time at which something changes.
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

// choose says who signs. The sets of keys are signed by every active entry point, so that the
// chain holds whichever of them the parent vouches for. All else is signed once for each
// algorithm (RFC 4035 section 2.2), by the best active key.
func (s *state) choose(active []*Key, now time.Time) {
	best := map[uint8]*Key{}
	for _, k := range active {
		if k.entry() {
			s.entry.keys = append(s.entry.keys, k)
		}
		if was := best[k.DNSKEY.Algorithm]; was == nil || k.better(was, now) {
			best[k.DNSKEY.Algorithm] = k
		}
	}
	for _, k := range best {
		s.zone.keys = append(s.zone.keys, k)
	}
	slices.SortFunc(s.zone.keys, func(a, b *Key) int { return int(a.DNSKEY.Algorithm) - int(b.DNSKEY.Algorithm) })
	s.entry.label()
	s.zone.label()
}

// better reports whether the zone's data are to be signed by this key rather than by another: by
// one that every resolver knows, else most do, which is there for the data alone, and which became
// active last.
func (k *Key) better(other *Key, now time.Time) bool {
	known := k.settled(now)
	if known != other.settled(now) {
		return known
	}
	if first, next := k.Times.appears(), other.Times.appears(); !known && !first.Equal(next) {
		return first.Before(next)
	}
	if k.entry() != other.entry() {
		return !k.entry()
	}
	return k.Times.Activate.After(other.Times.Activate)
}

// label sets the mark: a digest of the public keys, since their tags can collide.
func (s *signers) label() {
	h := sha256.New()
	for _, k := range s.keys {
		h.Write([]byte(k.DNSKEY.PublicKey + "\n"))
	}
	s.mark = string(h.Sum(nil)[:8])
}

// signers returns who signs a set of a type.
func (s *state) signers(rtype uint16) *signers {
	if s.sets[rtype] != nil {
		return &s.entry
	}
	return &s.zone
}
