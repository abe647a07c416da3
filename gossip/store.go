package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Storage quotas, which limit the damage that a stolen certificate key can do.
const (
	// maxRecordsPerCert is the maximum number of records per certificate.
	maxRecordsPerCert = 512
	// maxBytesPerCert is the maximum total size in bytes of the records signed with one certificate. It
	// is twice the size of maxRecordsPerCert typical records.
	maxBytesPerCert = 1 << 20
	// directorQuota multiplies both for a director, which sends an agent spillover targets for each planned model.
	directorQuota = 16
	// evictAfter is the age at which a record may be evicted to make room for another one signed with
	// the same certificate. Without eviction the quota would eventually fill up, because each
	// replacement agent has a new name and its predecessor's records stay behind.
	evictAfter = time.Minute
	// maxCerts is the maximum number of stored certificates. Only verified ones count.
	maxCerts = 4096
)

// subject is the holder of a certificate.
type subject struct {
	role fleet.Role
	name string
}

// recordKey identifies a record across versions. It includes the signer's role because a region and
// a director may share a name.
type recordKey struct {
	role   fleet.Role
	kind   wire.Kind
	origin string
	key    string
}

// record is the newest version stored under a key. Stored records are immutable.
type record struct {
	signer         subject
	epoch, version uint64
	raw            []byte       // original envelope; nil once expired, and for digests and pod loads
	status         *core.Status // set for a STATUS record
	override       *override.Override
	received       time.Time
	//  receivedDirect is when the record last arrived directly from its publisher without having been
	// requested.
	receivedDirect time.Time
	keyID          fleet.KeyID
	notAfter       time.Time // expiry of the signer's certificate
	reached        time.Time // see Remembered.Reached
}

// newRecord builds a record from a verified envelope.
func newRecord(by *fleet.Cert, body *wire.Body, raw []byte, j trust.Judgement, received time.Time) *record {
	return &record{
		signer: subject{role: by.Role, name: by.Name}, epoch: body.GetEpoch(), version: body.GetVersion(),
		raw: raw, status: j.Status, override: j.Override, received: received, keyID: by.KeyID, notAfter: by.NotAfter,
	}
}

// store holds the newest version of each record and the signers' certificates.
type store struct {
	mu         sync.Mutex
	records    map[recordKey]*record
	usage      map[subject]*usage
	certs      map[fleet.KeyID]*fleet.Cert
	dirty      bool                                          // the statuses differ from snap
	frozen     bool                                          // snap is frozen during a merge
	observeAge func(recordKey, core.RegionID, time.Duration) // called with a status's age when it is replaced
	snap       core.Snapshot

	overrideCache       []override.Override // cached result of overrides
	overrideCacheExpiry time.Time           // cache expiry; zero if invalidated
}

type usage struct{ records, bytes int }

func newStore() *store {
	return &store{records: map[recordKey]*record{}, usage: map[subject]*usage{}, certs: map[fleet.KeyID]*fleet.Cert{}}
}

// versionOf returns the stored epoch and version for k, or zeros.
func (s *store) versionOf(k recordKey) (epoch, version uint64) {
	if r := s.get(k); r != nil {
		return r.epoch, r.version
	}
	return 0, 0
}

// get returns the record for k, or nil.
func (s *store) get(k recordKey) *record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records[k]
}

// ofDirectors returns the directors' RECORDs with a key, by origin.
func (s *store) ofDirectors(key string) map[string]*record {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]*record{}
	for k, r := range s.records {
		if k.role == fleet.RoleDirector && k.kind == wire.Kind_RECORD && k.key == key {
			all[k.origin] = r
		}
	}
	return all
}

// raw returns the envelope for k, or nil.
func (s *store) raw(k recordKey) []byte {
	if r := s.get(k); r != nil {
		return r.raw
	}
	return nil
}

// put stores r if it is newer than the current version and fits the quota. The receipt time
// never moves backwards, since the origin wrote the newer record later.
func (s *store) put(k recordKey, r *record, now time.Time) (trust.Reason, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.records[k]
	if old != nil {
		if cmp.Or(cmp.Compare(r.epoch, old.epoch), cmp.Compare(r.version, old.version)) <= 0 {
			return trust.Replayed, false
		}
		if old.received.After(r.received) {
			r.received = old.received
		}
		if old.status != nil && r.status != nil && s.observeAge != nil {
			s.observeAge(k, r.status.Region, now.Sub(old.received))
		}
		if r.receivedDirect.IsZero() {
			r.receivedDirect = old.receivedDirect
		}
	}
	if !s.makeRoomLocked(k, r, now) {
		return trust.TooMany, false
	}
	s.dropLocked(k)
	s.records[k] = r
	u := s.usage[r.signer]
	if u == nil {
		u = &usage{}
		s.usage[r.signer] = u
	}
	u.records++
	u.bytes += len(r.raw)
	s.changedLocked(r)
	return "", true
}

// markDirect notes that the stored status, which first arrived by another path, has now also arrived
// directly from its agent. It keeps the first receipt time, so that replaying a status cannot make it
// look fresh.
func (s *store) markDirect(k recordKey, raw []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.records[k]; r != nil && r.status != nil && slices.Equal(r.raw, raw) {
		own := *r
		own.receivedDirect, s.records[k], s.dirty = r.received, &own, true
	}
}

// makeRoomLocked evicts the signer's oldest records to make room for r, and
// reports whether r now fits the signer's quota. Other signers' records are
// never evicted.
func (s *store) makeRoomLocked(k recordKey, r *record, now time.Time) bool {
	quota := 1
	if r.signer.role == fleet.RoleDirector {
		quota = directorQuota
	}
	for {
		u := s.usage[r.signer]
		if u == nil {
			return true
		}
		slots, bytes := u.records+1, u.bytes+len(r.raw)
		if old := s.records[k]; old != nil {
			slots, bytes = slots-1, bytes-len(old.raw)
		}
		if slots <= quota*maxRecordsPerCert && bytes <= quota*maxBytesPerCert {
			return true
		}
		var stalest recordKey
		at := now.Add(-evictAfter)
		found := false
		for other, have := range s.records {
			// Overrides are not republished, so never evict one that still has an effect.
			if have.signer == r.signer && other != k && have.received.Before(at) && (have.override == nil || have.override.Spent(now)) {
				stalest, at, found = other, have.received, true
			}
		}
		if !found {
			return false
		}
		s.dropLocked(stalest)
	}
}

// changedLocked invalidates the caches affected by adding or removing r.
func (s *store) changedLocked(r *record) {
	s.dirty = s.dirty || r.status != nil
	if r.override != nil {
		s.overrideCacheExpiry = time.Time{}
	}
}

// dropLocked removes the record for k, if any.
func (s *store) dropLocked(k recordKey) {
	r := s.records[k]
	if r == nil {
		return
	}
	delete(s.records, k)
	s.changedLocked(r)
	u := s.usage[r.signer]
	u.records--
	u.bytes -= len(r.raw)
	if u.records == 0 {
		delete(s.usage, r.signer)
	}
}

// prune drops the content of records older than the given duration. Their versions are kept to
// block replays until the signer's certificate expires. Overrides are never refreshed, so they stay
// until they have no effect.
func (s *store) prune(now time.Time, after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, r := range s.records {
		switch {
		case now.Sub(r.lastSign()) <= after || r.override != nil && !r.override.Spent(now):
		case now.After(r.notAfter):
			s.dropLocked(k)
		case r.raw != nil:
			s.forgetContentLocked(k)
		}
	}
	// An expired certificate verifies nothing, but its grant still limits the addresses that are served
	// for the last status that it signed.
	signedStatus := map[fleet.KeyID]bool{}
	for _, r := range s.records {
		if r.status != nil {
			signedStatus[r.keyID] = true
		}
	}
	maps.DeleteFunc(s.certs, func(id fleet.KeyID, c *fleet.Cert) bool { return now.After(c.NotAfter) && !signedStatus[id] })
}

// forgetContentLocked reduces the record for k to its version.
func (s *store) forgetContentLocked(k recordKey) {
	r := s.records[k]
	s.usage[r.signer].bytes -= len(r.raw)
	s.changedLocked(r)
	s.records[k] = &record{signer: r.signer, epoch: r.epoch, version: r.version, received: r.received, keyID: r.keyID, notAfter: r.notAfter}
}

// freezeSnapshot freezes or unfreezes the snapshot so that a batch of updates appears atomically.
func (s *store) freezeSnapshot(held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.frozen = held
}

// snapshot returns an immutable view of all statuses.
func (s *store) snapshot() core.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirty && !s.frozen {
		reports := make([]core.Report, 0, len(s.records))
		for _, r := range s.records {
			if r.status != nil {
				reports = append(reports, core.Report{Status: r.status, Heard: r.received, Said: r.receivedDirect})
			}
		}
		s.snap, s.dirty = core.NewSnapshot(reports), false
	}
	return s.snap
}

// cert returns a verified certificate, or nil if it is unknown.
func (s *store) cert(id fleet.KeyID) *fleet.Cert {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.certs[id]
}

// purge deletes revoked certificates and their records, and returns their
// keys. The records' versions need not be kept to block replays, because a
// replay now fails certificate verification.
func (s *store) purge(revoked func(*fleet.Cert) bool) (found []fleet.KeyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, c := range s.certs {
		if !revoked(c) {
			continue
		}
		found = append(found, id)
		delete(s.certs, id)
		for k, r := range s.records {
			if r.keyID != id {
				continue
			}
			s.dropLocked(k)
			if r.status != nil {
				s.forgetPredecessorsLocked(r)
			}
		}
	}
	return found
}

// addCert stores a verified certificate and reports whether it was added. A certificate replaces one for
// the same key that expires earlier, because some issuers renew a certificate without changing its key.
func (s *store) addCert(c *fleet.Cert) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.certs[c.KeyID]
	if old != nil && !c.NotAfter.After(old.NotAfter) || old == nil && len(s.certs) >= maxCerts {
		return false
	}
	s.certs[c.KeyID] = c
	return true
}

// state returns the selected records and their certificates, up to a size limit in bytes.
// Overrides come first, then other records from newest to oldest.
func (s *store) state(self *fleet.Cert, revoked []*fleet.Revoked, now time.Time, limit int, of func(recordKey) bool) *wire.State {
	// overhead is an upper bound on the bytes that encoding adds to each record, certificate or
	// revocation list: protobuf tags and lengths of at most 4 bytes, and an age field of at most 11
	// bytes.
	const overhead = 24
	s.mu.Lock()
	defer s.mu.Unlock()
	var held []*record
	for k, r := range s.records {
		if r.raw != nil && of(k) && !now.After(r.notAfter) { // peers would reject a record whose certificate has expired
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
		return cmp.Or(b.received.Compare(a.received), cmp.Compare(a.signer.name, b.signer.name), cmp.Compare(b.version, a.version))
	})
	out := &wire.State{Certs: [][]byte{self.DER}}
	room := limit - len(self.DER) - overhead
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
		out.Held = append(out.Held, withAge(r.raw, now.Sub(r.received)))
	}
	return out
}

// inPushPull reports whether a record is included in push/pull.
func inPushPull(k recordKey) bool { return !isEphemeral(k.kind) }

// signedBy returns the records signed with the given key.
func (s *store) signedBy(by fleet.KeyID, now time.Time) []*wire.Held {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*wire.Held
	for _, r := range s.records {
		if r.keyID == by && r.raw != nil {
			out = append(out, withAge(r.raw, now.Sub(r.received)))
		}
	}
	return out
}

// operators returns the certificates of operators that have stored overrides.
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

// overrides returns the overrides whose signer's certificate has not expired.
func (s *store) overrides(now time.Time) []override.Override {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.overrideCacheExpiry) {
		return s.overrideCache
	}
	// Changes to overrides invalidate the cache at once. It also expires after a second, so that
	// overrides disappear when their signer's certificate expires.
	s.overrideCache, s.overrideCacheExpiry = nil, now.Add(time.Second)
	for _, r := range s.records {
		if r.override != nil && !now.After(r.notAfter) {
			s.overrideCache = append(s.overrideCache, *r.override)
		}
	}
	s.overrideCache = slices.Clip(override.Merge(s.overrideCache, nil))
	return s.overrideCache
}

// statusKey returns the store key of an agent's status.
func statusKey(origin string) recordKey {
	return recordKey{role: fleet.RoleRegion, kind: wire.Kind_STATUS, origin: origin}
}

// payloadOf decodes the payload of an already verified envelope. It returns nil if raw is nil.
func payloadOf[T any](raw []byte, decode func([]byte) (*T, error)) *T {
	_, body, err := unpack(raw)
	if err != nil {
		return nil
	}
	result, _ := decode(body.GetPayload())
	return result
}
