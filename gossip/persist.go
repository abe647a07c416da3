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

// Memory is what a node knows, fit to be kept over a restart. All times are of
// the wall clock.
type Memory struct {
	// Certs are certificates of the fleet, DER.
	Certs [][]byte
	// Records are the newest statuses and distances, and the operators' words, as they were
	// signed.
	Records []Remembered
	// Marks are the highest epoch and version of each record that was ever
	// believed, Records' own among them, lest an old one pass for new.
	Marks []Mark
	// Revoked are the newest lists of revoked certificates, DER.
	Revoked [][]byte
	// Complete is whether that was a picture of the fleet by which a name can be denied,
	// as [Node.Complete] says.
	Complete bool
}

// Remembered is one signed record and when it was heard.
type Remembered struct {
	Envelope []byte
	Heard    time.Time
}

// Mark is how far one origin's records have come. What is at or below it is a
// replay.
type Mark struct {
	Role           string // of the certificate, as in [fleet.Role]
	Kind           int32  // as in wire.Kind
	Origin, Key    string
	Epoch, Version uint64
	// NotAfter is when the signer's certificate expires, which makes replays
	// worthless and the mark with them.
	NotAfter time.Time
}

// Memory is what this node knows now, in a fixed order, to be given as
// [Options.Memory] to its next process. It is shared: readers must not change it.
//
// This member's own records are left out, since it will say them again; its marks
// are not, since it must go above them.
func (n *Node) Memory() Memory {
	m := n.store.memory(n.isOwn)
	m.Complete = n.Complete()
	for _, l := range n.opts.Roots.RevokedLists() {
		m.Revoked = append(m.Revoked, l.DER)
	}
	return m
}

// remembered reports whether records of a kind are kept over a restart.
func remembered(kind wire.Kind) bool {
	return kind == wire.Kind_STATUS || kind == wire.Kind_OVERRIDE || kind == wire.Kind_COORD
}

func (s *store) memory(own func(fleet.Role, string) bool) Memory {
	s.mu.Lock()
	defer s.mu.Unlock()
	var m Memory
	needed := map[fleet.KeyID]bool{}
	for k, r := range s.slots {
		if remembered(k.kind) && r.raw != nil && !own(k.role, k.origin) {
			m.Records = append(m.Records, Remembered{r.raw, r.heard.Round(0)})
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

// restore takes over what an earlier process knew. Every certificate and status
// is judged as if it came from the network, since the disk may be anybody's; what
// fails is left out and counted. A node that has another member's status then is
// synced, and complete if it was: its picture of the fleet is old, but it is one.
func (n *Node) restore(m Memory) {
	now := n.now()
	statuses, refused := 0, map[trust.Reason]int{}
	refuse := func(why trust.Reason) {
		n.metrics.refused.WithLabelValues(string(why)).Inc()
		refused[why]++
	}
	for _, der := range m.Certs {
		if cert, err := n.opts.Roots.Verify(der, now); err == nil {
			n.store.addCert(cert)
		} else {
			refuse(trust.Forged)
		}
	}
	marks := map[slot]Mark{}
	for _, x := range m.Marks {
		marks[x.slot()] = x
	}
	for _, r := range m.Records {
		held, why := n.remember(r, marks, now)
		if why != "" {
			refuse(why)
		} else if held {
			statuses++
		}
	}
	for k, x := range marks {
		if why := n.mark(k, x, now); why != "" {
			refuse(why)
		}
	}
	if statuses > 0 {
		complete := now
		if !m.Complete {
			complete = now.Add(completeGrace)
		}
		n.syncedAt.Store(&now)
		n.completeAt.Store(&complete)
		n.changed()
	}
	if len(refused) > 0 {
		n.log.Warn("discarded persisted gossip state that failed verification", "statuses", statuses, "refused", refused)
	}
}

// remember takes over one record, unless it is a status of before Forget. Of two of the
// same agent the newer stays, and none is held that is older than its mark. Held is
// said of statuses only: an operator's word is no picture of the fleet.
func (n *Node) remember(r Remembered, marks map[slot]Mark, now time.Time) (held bool, why trust.Reason) {
	env, body, err := unpack(r.Envelope)
	if err != nil || !remembered(body.GetKind()) {
		return false, trust.Malformed
	}
	cert := n.store.cert(fleet.KeyID(env.GetKeyId()))
	if cert == nil {
		return false, trust.UnknownKey
	}
	j := trust.Judge(env, body, cert, now)
	k := slot{role: cert.Role, kind: body.GetKind(), origin: body.GetOrigin(), key: body.GetKey()}
	mark := marks[k]
	heard := secondHand(r.Heard, now, j)
	if heard.After(now) { // a clock was set back
		heard = now
	}
	switch {
	case j.Reason != "":
		return false, j.Reason
	case n.isOwn(cert.Role, body.GetOrigin()) || j.Override == nil && now.Sub(heard) > n.opts.Forget:
		return false, ""
	case cmp.Or(cmp.Compare(body.GetEpoch(), mark.Epoch), cmp.Compare(body.GetVersion(), mark.Version)) < 0:
		return false, trust.Replayed
	}
	why, held = n.store.put(k, newRecord(cert, body, r.Envelope, j, heard), now)
	return held && j.Status != nil, why
}

func (x *Mark) slot() slot {
	return slot{role: fleet.Role(x.Role), kind: wire.Kind(x.Kind), origin: x.Origin, key: x.Key}
}

// mark raises what counts as a replay of one slot. A mark is not signed, but can
// only make this node stricter, and only until the certificate behind it has
// expired. Those of this member's own records are the business of its epoch.
func (n *Node) mark(k slot, x Mark, now time.Time) trust.Reason {
	body := &wire.Body{Kind: k.kind, Origin: x.Origin, Key: x.Key, Epoch: x.Epoch, Version: x.Version}
	if _, err := wire.EncodeBody(body); err != nil {
		return trust.Malformed
	}
	if k.role != fleet.RoleRegion && k.role != fleet.RoleDirector && k.role != fleet.RoleOperator {
		return trust.Role
	}
	if n.isOwn(k.role, x.Origin) || now.After(x.NotAfter) || !body.Newer(n.store.order(k)) {
		return ""
	}
	holder, _, _ := strings.Cut(x.Origin, "/")
	why, _ := n.store.put(k, &record{by: subject{role: k.role, name: holder}, epoch: x.Epoch, version: x.Version, notAfter: x.NotAfter}, now)
	return why
}
