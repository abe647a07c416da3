package gossip

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// Memory is the node state that is persisted across restarts. Times are wall-clock times.
type Memory struct {
	// Certs are the signers' certificates in DER form.
	Certs [][]byte `json:"Certs"`
	// Records are the latest signed statuses, coordinates and overrides.
	Records []Remembered `json:"Records"`
	// Marks are the highest accepted epoch and version of every record, including those in Records.
	// They let the node reject replays of older records after a restart.
	Marks []Mark `json:"Marks"`
	// Revoked are the latest revocation lists in DER form.
	Revoked [][]byte `json:"Revoked"`
	// Rosters are the lists of names that the statuses refer to.
	Rosters [][]byte `json:"Rosters,omitempty"`
	// Complete is the value of [Node.Complete] when the state was saved, or false during [Node.ChangesMissing].
	Complete bool `json:"Complete"`
}

// Remembered is a persisted signed record and its time of receipt.
type Remembered struct {
	Envelope []byte    `json:"Envelope"`
	Heard    time.Time `json:"Heard"`
	// Reached is set for a status that outlasts a certificate. Its retention counts from then; see [Node.KeepRegion].
	Reached time.Time `json:"Reached,omitzero"`
}

// Mark is the high-water mark of a record: the highest epoch and version accepted for it. A copy of the
// record that is not newer than its mark is rejected as a replay.
type Mark struct {
	Role    string `json:"Role"` // role of the signer's certificate, as in [fleet.Role]
	Kind    int32  `json:"Kind"` // as in wire.Kind
	Origin  string `json:"Origin"`
	Key     string `json:"Key"`
	Epoch   uint64 `json:"Epoch"`
	Version uint64 `json:"Version"`
	// NotAfter is the expiry of the signer's certificate. After it, replays fail verification and
	// the mark is not needed.
	NotAfter time.Time `json:"NotAfter"`
}

// Memory returns the state to persist and pass as [Options.Memory] after a restart. The order
// is deterministic. Callers must not modify the result.
//
// The member's own records are omitted because it republishes them. Their high-water marks are
// included so that it can choose higher versions after the restart.
func (n *Node) Memory() Memory {
	m := n.store.persistedState(n.isOwn)
	m.Rosters = n.encodedRosters()
	m.Complete = n.Complete() && n.ChangesMissing() == nil
	for _, l := range n.opts.Roots.RevokedLists() {
		m.Revoked = append(m.Revoked, l.DER)
	}
	return m
}

// isPersisted reports whether records of this kind are saved across restarts.
func isPersisted(kind wire.Kind) bool {
	return kind == wire.Kind_STATUS || kind == wire.Kind_OVERRIDE || kind == wire.Kind_COORD
}

func (s *store) persistedState(own func(fleet.Role, string) bool) Memory {
	s.mu.Lock()
	defer s.mu.Unlock()
	var m Memory
	needed := map[fleet.KeyID]bool{}
	for k, r := range s.records {
		if isPersisted(k.kind) && r.raw != nil && !own(k.role, k.origin) {
			m.Records = append(m.Records, Remembered{Envelope: r.raw, Heard: r.received.Round(0), Reached: r.reached.Round(0)})
			needed[r.keyID] = true
		}
		m.Marks = append(m.Marks, Mark{
			Role: string(k.role), Kind: int32(k.kind), Origin: k.origin, Key: k.key,
			Epoch: r.epoch, Version: r.version, NotAfter: r.notAfter,
		})
	}
	for id, c := range s.certs {
		if needed[id] {
			m.Certs = append(m.Certs, c.DER)
		}
	}
	slices.SortFunc(m.Certs, slices.Compare)
	slices.SortFunc(m.Records, func(a, b Remembered) int { return slices.Compare(a.Envelope, b.Envelope) })
	slices.SortFunc(m.Marks, func(a, b Mark) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Origin, b.Origin), cmp.Compare(a.Key, b.Key))
	})
	return m
}

// restore loads persisted state. The disk is untrusted, so certificates and records are verified as
// if received from the network before any expiry; failures are skipped and counted. An old view of the fleet is still
// usable, so restoring any peer's status makes [Node.Synced] true at once, and also [Node.Complete]
// if that was true when the state was saved.
func (n *Node) restore(m Memory) {
	now := n.now()
	refused := map[trust.Reason]int{}
	refuse := func(reason trust.Reason) {
		n.metrics.refused.WithLabelValues(string(reason)).Inc()
		refused[reason]++
	}
	for _, der := range m.Certs {
		if err := n.restoreCert(der, now); err != nil {
			refuse(certReason(err))
		}
	}
	marks := map[recordKey]Mark{}
	for _, x := range m.Marks {
		marks[x.key()] = x
	}
	for _, r := range m.Records {
		if reason := n.restoreRecord(r, marks, now); reason != "" {
			refuse(reason)
		}
	}
	n.purgeRevoked()
	n.store.resumeRetention(n.cert().NotAfter, now, n.opts.Forget)
	statuses := len(n.Snapshot().Reports)
	for k, x := range marks {
		if reason := n.restoreMark(k, x, now); reason != "" {
			refuse(reason)
		}
	}
	for _, encoded := range m.Rosters {
		if n.addRoster(encoded, now) != nil {
			refuse(trust.Malformed)
		}
	}
	if statuses > 0 {
		complete := now
		if !m.Complete {
			complete = now.Add(completeGrace)
		}
		n.syncedAt.Store(&now)
		n.completeAt.Store(&complete)
		n.notifyChanged()
	}
	if len(refused) > 0 {
		n.log.Warn("discarded persisted gossip state that failed verification", "statuses", statuses, "refused", refused)
	}
}

// restoreCert loads one persisted certificate, even if it has expired or was revoked.
func (n *Node) restoreCert(der []byte, now time.Time) error {
	validAt := fleet.LastValid(der, n.opts.Roots, now)
	cert, err := n.opts.Roots.VerifyIssued(der, validAt)
	if err != nil {
		return err
	}
	if validAt.Before(now) {
		cert.NotAfter = validAt // the CA may have expired first
	}
	n.store.addCert(cert)
	return nil
}

// restoreRecord loads one persisted record unless it is older than its high-water mark or the stored version.
func (n *Node) restoreRecord(r Remembered, marks map[recordKey]Mark, now time.Time) trust.Reason {
	env, body, err := unpack(r.Envelope)
	if err != nil || !isPersisted(body.GetKind()) {
		return trust.Malformed
	}
	cert := n.store.cert(fleet.KeyID(env.GetKeyId()))
	if cert == nil {
		return trust.UnknownKey
	}
	j := trust.Judge(env, body, cert, earlier(now, cert.NotAfter))
	k := recordKey{role: cert.Role, kind: body.GetKind(), origin: body.GetOrigin(), key: body.GetKey()}
	mark := marks[k]
	received := indirectReceiptTime(r.Heard, now, j)
	if received.After(now) { // the clock went backwards
		received = now
	}
	switch {
	case j.Reason != "":
		return j.Reason
	case n.isOwn(cert.Role, body.GetOrigin()):
		return ""
	case cmp.Or(cmp.Compare(body.GetEpoch(), mark.Epoch), cmp.Compare(body.GetVersion(), mark.Version)) < 0:
		return trust.Replayed
	}
	restored := newRecord(cert, body, r.Envelope, j, received)
	restored.reached = earlier(r.Reached, now)
	reason, _ := n.store.put(k, restored, now)
	return reason
}

func (x *Mark) key() recordKey {
	return recordKey{role: fleet.Role(x.Role), kind: wire.Kind(x.Kind), origin: x.Origin, key: x.Key}
}

// restoreMark restores one high-water mark. Marks are unsigned, but a forged one can only make the
// node reject more records, and only until NotAfter. firstEpoch handles the member's own marks.
func (n *Node) restoreMark(k recordKey, x Mark, now time.Time) trust.Reason {
	body := &wire.Body{Kind: k.kind, Origin: x.Origin, Key: x.Key, Epoch: x.Epoch, Version: x.Version}
	if _, err := wire.EncodeBody(body); err != nil {
		return trust.Malformed
	}
	if k.role != fleet.RoleRegion && k.role != fleet.RoleDirector && k.role != fleet.RoleOperator {
		return trust.Role
	}
	if n.isOwn(k.role, x.Origin) || now.After(x.NotAfter) || !body.Newer(n.store.versionOf(k)) {
		return ""
	}
	holder, _, _ := strings.Cut(x.Origin, "/")
	reason, _ := n.store.put(k, &record{signer: subject{role: k.role, name: holder}, epoch: x.Epoch, version: x.Version, notAfter: x.NotAfter}, now)
	return reason
}
