package gossip

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// Bounds on what one certificate's holder can make every member keep, should its
// key be stolen.
const (
	// maxSlots is the most records of one certificate. A region with 256 models
	// is sent as many spill rows by each director.
	maxSlots = 512
	// maxBytes is the most bytes of records of one certificate: every slot full
	// with an ordinary record, twice over.
	maxBytes = 1 << 20
	// evictAfter is how old a record must be to make room for another of the same
	// certificate: agents of a region come and go under new names.
	evictAfter = time.Minute
	// maxCerts is the most certificates kept. Only a fleet's own count.
	maxCerts = 4096
)

// subject is the holder of a certificate.
type subject struct {
	role fleet.Role
	name string
}

// slot is what a record replaces: the same kind, origin and key by a certificate
// of the same role. (A region and a director may share a name.)
type slot struct {
	role   fleet.Role
	kind   wire.Kind
	origin string
	key    string
}

// record is the newest version of a slot. Once it is held a record is not changed,
// only replaced.
type record struct {
	by             subject
	epoch, version uint64
	raw            []byte          // the envelope as it came; nil if forgotten, or a digest
	status         *regions.Status // of a STATUS
	override       *override.Override
	heard          time.Time
	said           time.Time // by its origin itself, unasked
	keyID          fleet.KeyID
	notAfter       time.Time // of the certificate
}

// newRecord is one that was judged, heard at that time.
func newRecord(by *fleet.Cert, body *wire.Body, raw []byte, j trust.Judgement, heard time.Time) *record {
	return &record{
		by: subject{role: by.Role, name: by.Name}, epoch: body.GetEpoch(), version: body.GetVersion(),
		raw: raw, status: j.Status, override: j.Override, heard: heard, keyID: by.KeyID, notAfter: by.NotAfter,
	}
}

// store holds the newest record of each slot and the certificates behind them.
type store struct {
	mu    sync.Mutex
	slots map[slot]*record
	usage map[subject]*usage
	certs map[fleet.KeyID]*fleet.Cert
	dirty bool                      // the statuses differ from snap
	held  bool                      // snap stays as it is for now
	aged  func(slot, time.Duration) // told how old a status had become when the next one came
	snap  regions.Snapshot

	words     []override.Override // as they were last asked for
	wordsTill time.Time           // until then they are current; zero if they changed
}

type usage struct{ slots, bytes int }

func newStore() *store {
	return &store{slots: map[slot]*record{}, usage: map[subject]*usage{}, certs: map[fleet.KeyID]*fleet.Cert{}}
}

// order is the epoch and version that a slot is at, zeros if it is empty.
func (s *store) order(k slot) (epoch, version uint64) {
	if r := s.get(k); r != nil {
		return r.epoch, r.version
	}
	return 0, 0
}

// get is the record that a slot holds, nil if none.
func (s *store) get(k slot) *record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.slots[k]
}

// raw is the envelope that a slot holds, nil if none.
func (s *store) raw(k slot) []byte {
	if r := s.get(k); r != nil {
		return r.raw
	}
	return nil
}

// put takes a record over if it is newer than its slot's and there is room, and
// says whether. A newer record is never held to be older than the one it
// replaces: its origin wrote it later.
func (s *store) put(k slot, r *record, now time.Time) (trust.Reason, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.slots[k]
	if old != nil {
		if cmp.Or(cmp.Compare(r.epoch, old.epoch), cmp.Compare(r.version, old.version)) <= 0 {
			return trust.Replayed, false
		}
		if old.heard.After(r.heard) {
			r.heard = old.heard
		}
		if old.status != nil && r.status != nil && s.aged != nil {
			s.aged(k, now.Sub(old.heard))
		}
		if r.said.IsZero() {
			r.said = old.said
		}
	}
	if !s.roomLocked(k, r, now) {
		return trust.TooMany, false
	}
	s.dropLocked(k)
	s.slots[k] = r
	u := s.usage[r.by]
	if u == nil {
		u = &usage{}
		s.usage[r.by] = u
	}
	u.slots++
	u.bytes += len(r.raw)
	s.changedLocked(r)
	return "", true
}

// unasked notes that an origin itself says the status that is held. A recording of it changes
// nothing: it counts as of when it was heard first.
func (s *store) unasked(k slot, raw []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.slots[k]; r != nil && r.status != nil && slices.Equal(r.raw, raw) {
		own := *r
		own.said, s.slots[k], s.dirty = r.heard, &own, true
	}
}

// roomLocked makes room for a record at the cost of the stalest of the same
// certificate. Other certificates' records are never touched.
func (s *store) roomLocked(k slot, r *record, now time.Time) bool {
	for {
		u := s.usage[r.by]
		if u == nil {
			return true
		}
		slots, bytes := u.slots+1, u.bytes+len(r.raw)
		if old := s.slots[k]; old != nil {
			slots, bytes = slots-1, bytes-len(old.raw)
		}
		if slots <= maxSlots && bytes <= maxBytes {
			return true
		}
		var stalest slot
		at := now.Add(-evictAfter)
		found := false
		for other, have := range s.slots {
			// Nobody repeats an operator's word: a newer one must not silence it.
			if have.by == r.by && other != k && have.heard.Before(at) && (have.override == nil || have.override.Spent(now)) {
				stalest, at, found = other, have.heard, true
			}
		}
		if !found {
			return false
		}
		s.dropLocked(stalest)
	}
}

// changedLocked notes that a record came or went.
func (s *store) changedLocked(r *record) {
	s.dirty = s.dirty || r.status != nil
	if r.override != nil {
		s.wordsTill = time.Time{}
	}
}

// dropLocked removes a slot's record, if any.
func (s *store) dropLocked(k slot) {
	r := s.slots[k]
	if r == nil {
		return
	}
	delete(s.slots, k)
	s.changedLocked(r)
	if u := s.usage[r.by]; u != nil {
		u.slots--
		u.bytes -= len(r.raw)
		if u.slots == 0 {
			delete(s.usage, r.by)
		}
	}
}

// forget drops the content of records not renewed for a while, and keeps their
// order, lest a recorded old one pass for new; that too goes when its
// certificate has expired, which makes replays worthless. Nobody renews an operator's
// word: it stays until it has no effect.
func (s *store) forget(now time.Time, after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, r := range s.slots {
		switch {
		case now.Sub(r.heard) <= after || r.override != nil && !r.override.Spent(now):
		case now.After(r.notAfter):
			s.dropLocked(k)
		case r.raw != nil:
			s.usage[r.by].bytes -= len(r.raw)
			s.changedLocked(r)
			s.slots[k] = &record{by: r.by, epoch: r.epoch, version: r.version, heard: r.heard, keyID: r.keyID, notAfter: r.notAfter}
		}
	}
	for id, c := range s.certs {
		if now.After(c.NotAfter) {
			delete(s.certs, id)
		}
	}
}

// hold keeps the snapshot as it is, however the store changes, until held is
// false again.
func (s *store) hold(held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = held
}

// snapshot is the immutable merge of all statuses.
func (s *store) snapshot() regions.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirty && !s.held {
		reports := make([]regions.Report, 0, len(s.slots))
		for _, r := range s.slots {
			if r.status != nil {
				reports = append(reports, regions.Report{Status: r.status, Heard: r.heard, Said: r.said})
			}
		}
		s.snap, s.dirty = regions.NewSnapshot(reports), false
	}
	return s.snap
}

// cert finds a verified certificate, nil if unknown.
func (s *store) cert(id fleet.KeyID) *fleet.Cert {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.certs[id]
}

// purge forgets certificates and all that they have signed, and reports whether there
// was anything. The holder's records of before are not believed again either, since their
// certificate is not.
func (s *store) purge(revoked func(*fleet.Cert) bool) (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, c := range s.certs {
		if !revoked(c) {
			continue
		}
		found = true
		delete(s.certs, id)
		for k, r := range s.slots {
			if r.keyID == id {
				s.dropLocked(k)
			}
		}
	}
	return found
}

// addCert keeps a verified certificate, and reports whether it is new.
func (s *store) addCert(c *fleet.Cert) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.certs[c.KeyID] != nil || len(s.certs) >= maxCerts {
		return false
	}
	s.certs[c.KeyID] = c
	return true
}

// state is what another member is told of some slots: the operators' words, then the newest
// records, freshest first, and the certificates they need, within so many bytes.
func (s *store) state(self *fleet.Cert, revoked []*fleet.Revoked, now time.Time, most int, of func(slot) bool) *wire.State {
	// Each entry costs a tag and a length of at most 4 bytes, and an age of at
	// most 11, besides its content.
	const overhead = 24
	s.mu.Lock()
	defer s.mu.Unlock()
	var held []*record
	for k, r := range s.slots {
		if r.raw != nil && of(k) {
			held = append(held, r)
		}
	}
	slices.SortFunc(held, func(a, b *record) int {
		if (a.override != nil) != (b.override != nil) {
			if a.override != nil {
				return -1
			}
			return 1
		}
		return cmp.Or(b.heard.Compare(a.heard), cmp.Compare(a.by.name, b.by.name), cmp.Compare(b.version, a.version))
	})
	out := &wire.State{Certs: [][]byte{self.DER}}
	room := most - len(self.DER) - overhead
	for _, l := range revoked {
		out.Revoked = append(out.Revoked, l.DER)
		room -= len(l.DER) + overhead
	}
	sent := map[fleet.KeyID]bool{self.KeyID: true}
	for _, r := range held {
		need := len(r.raw) + overhead
		cert := s.certs[r.keyID]
		if cert != nil && !sent[r.keyID] {
			need += len(cert.DER) + overhead
		}
		if need > room {
			continue
		}
		room -= need
		if cert != nil && !sent[r.keyID] {
			sent[r.keyID] = true
			out.Certs = append(out.Certs, cert.DER)
		}
		out.Held = append(out.Held, &wire.Held{Envelope: r.raw, AgeMs: uint64(max(0, now.Sub(r.heard).Milliseconds()))})
	}
	return out
}

// lasting reports whether push/pull carries a slot. Spill rows and the like live for seconds,
// and are sent each second to those whom they concern.
func lasting(k slot) bool { return !fleeting(k.kind) }

// signed are the records of one certificate.
func (s *store) signed(by fleet.KeyID, now time.Time) []*wire.Held {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*wire.Held
	for _, r := range s.slots {
		if r.keyID == by && r.raw != nil {
			out = append(out, &wire.Held{Envelope: r.raw, AgeMs: uint64(max(0, now.Sub(r.heard).Milliseconds()))})
		}
	}
	return out
}

// operators are the certificates of those whose words are held.
func (s *store) operators() (all []*fleet.Cert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.certs {
		if c.Role == fleet.RoleOperator && s.usage[subject{role: c.Role, name: c.Name}] != nil {
			all = append(all, c)
		}
	}
	return all
}

// overrides are the words whose signer's certificate is still valid.
func (s *store) overrides(now time.Time) []override.Override {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.wordsTill) {
		return s.words
	}
	// A certificate that expires shows within a second, and nothing else that is not put
	// or dropped changes them.
	s.words, s.wordsTill = nil, now.Add(time.Second)
	for _, r := range s.slots {
		if r.override != nil && !now.After(r.notAfter) {
			s.words = append(s.words, *r.override)
		}
	}
	s.words = slices.Clip(override.Merge(s.words, nil))
	return s.words
}

// statusSlot is where an agent's status is held.
func statusSlot(origin string) slot {
	return slot{role: fleet.RoleRegion, kind: wire.Kind_STATUS, origin: origin}
}

// payloadOf reads what a record says that was good when it came; nil if there is none.
func payloadOf[T any](raw []byte, decode func([]byte) (*T, error)) *T {
	if raw == nil {
		return nil
	}
	_, body, err := unpack(raw)
	if err != nil {
		return nil
	}
	said, _ := decode(body.GetPayload())
	return said
}
