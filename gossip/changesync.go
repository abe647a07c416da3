package gossip

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file spreads changes. The member that accepts one pushes it to all others. Whatever a member then lacks, it pulls:
//
//  1. An agent's status has the digest of its set, and directors send theirs to each other.
//  2. If a peer's digest keeps differing, the two exchange the sums of their buckets.
//  3. Each lists what it holds in the buckets that differ, and gets the rest. This repeats while it brings anything new.

const (
	changeSyncDomain fleet.Domain = "rhumb change exchange v1"

	// maxPushed is the size of the largest submission that is pushed. Members pull larger ones.
	maxPushed = 4
	// pushQueueKeys is the number of pushes that can wait in one member's send queue. Further ones replace them.
	pushQueueKeys = 8
	// maxPulledBuckets and maxPulledBytes keep requests and responses well within a link's frame.
	maxPulledBuckets = 16
	maxPulledBytes   = 256 << 10
	// maxChangeInbox is the capacity of the queue of incoming messages. A dropped one delays the exchange by a second.
	maxChangeInbox = 128

	// differenceGrace is how long a peer's digest may differ before the sets are compared. It covers a push and the
	// agent's next status, so that a change that reaches everyone causes no comparison.
	differenceGrace = 900 * time.Millisecond
	// pullTimeout is how long a running pull from a peer keeps another from starting.
	pullTimeout = 2 * time.Second

	// A member that has started waits for its set to match another's. It gives up after catchUpWait without progress,
	// and after catchUpLimit in any case. Meanwhile it asks the directors that it knows every catchUpPoll.
	catchUpWait  = 3 * time.Second
	catchUpLimit = time.Minute
	catchUpPoll  = 100 * time.Millisecond
)

// changeMessage is a step of the exchange. It is sent as JSON, after the sender's key ID and signature.
type changeMessage struct {
	From   string `json:"from"`
	Digest uint64 `json:"digest"`
	// Complete is false while the sender waits for the fleet's changes. Members that would not wait omit it.
	Complete *bool `json:"complete,omitempty"`
	// Ask requests the recipient's digest if that is equal, and otherwise its sums.
	Ask      bool               `json:"ask,omitempty"`
	Sums     []byte             `json:"sums,omitempty"`
	Holdings changeset.Holdings `json:"holdings,omitempty"`
	Batch    *changeset.Batch   `json:"batch,omitempty"`
}

// peerDigest is the digest in an agent's status.
type peerDigest struct {
	member string
	region core.RegionID
	digest uint64
}

// changeSync is the state of a member's exchange.
type changeSync struct {
	inbox    chan []byte
	digests  chan peerDigest
	caughtUp chan struct{}
	catchUp  func() // closes caughtUp once

	// Only the exchange's loop uses the remaining fields. The maps are by member name.
	differing  map[string]time.Time // since when a peer's digest has differed
	compared   map[string]time.Time // last offer of sums or question at startup
	pulling    map[string]time.Time // last request of a pull that is making progress
	logged     map[string]bool
	byRegion   map[core.RegionID]uint64 // the latest digest from each region, until the only director has caught up
	progressed time.Time                // last receipt of a new change
	search     changeSearch
}

func newChangeSync() *changeSync {
	s := &changeSync{
		inbox: make(chan []byte, maxChangeInbox), digests: make(chan peerDigest, maxInbox), caughtUp: make(chan struct{}),
		differing: map[string]time.Time{}, compared: map[string]time.Time{}, pulling: map[string]time.Time{}, logged: map[string]bool{},
		byRegion: map[core.RegionID]uint64{},
	}
	s.catchUp = sync.OnceFunc(func() { close(s.caughtUp) })
	return s
}

func (s *changeSync) isCaughtUp() bool {
	select {
	case <-s.caughtUp:
		return true
	default:
		return false
	}
}

// CaughtUp returns a channel that is closed once this member has fetched the changes that it missed before it started,
// or has waited 3 s for a peer in vain. It is closed at once without [Options.ChangesFile] and [Options.RequireChanges].
func (n *Node) CaughtUp() <-chan struct{} { return n.changeSync.caughtUp }

// offer queues v unless the queue is full, and reports whether it did.
func offer[T any](queue chan<- T, v T) bool {
	select {
	case queue <- v:
		return true
	default:
		return false
	}
}

// changeSyncLoop runs the exchange until ctx is canceled. It runs apart from the receiver so that verifying many changes
// does not delay statuses.
func (n *Node) changeSyncLoop(ctx context.Context, allReached func() bool) {
	s, started := n.changeSync, n.now()
	s.progressed = started
	s.search = changeSearch{started: started, doubted: started, stage: n.changeStore.initialStage}
	hasSeeds := len(n.seeds()) > 0
	isOnlyDirector := n.opts.role() == RoleDirector && !hasSeeds
	timer := time.NewTimer(catchUpPoll)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case raw := <-s.inbox:
			n.handleChangeMessage(raw)
		case d := <-s.digests:
			n.compareDigest(d.member, d.digest, isOnlyDirector && !s.isCaughtUp() && n.regionsAgree(d))
		case <-timer.C:
			n.searchChanges(allReached())
			if now := n.now(); now.Sub(s.progressed) >= catchUpWait || now.Sub(started) >= catchUpLimit {
				s.catchUp()
			}
			timer.Reset(n.announceDigest())
		}
	}
}

// regionsAgree notes an agent's digest, and reports whether every known region has sent the same since this member
// started. While no director ran, an operator may have revoked a key in only some of them.
func (n *Node) regionsAgree(d peerDigest) bool {
	s := n.changeSync
	s.byRegion[d.region] = d.digest
	return !slices.ContainsFunc(n.Snapshot().Reports, func(r core.Report) bool {
		return r.Status.Access.Changes != 0 && s.byRegion[r.Status.Region] != d.digest
	})
}

// announceDigest sends this member's digest to the directors if that is due, and returns the time until the next call.
func (n *Node) announceDigest() time.Duration {
	s, directors := n.changeSync, Audience{Role: RoleDirector}
	set, _ := n.ChangeSet()
	overdue := s.isCaughtUp() && n.ChangesMissing() != nil
	if overdue || !s.isCaughtUp() {
		ask, to := changeMessage{Digest: set.Digest(), Ask: true}, n.members.audience(n.opts.Name, directors)
		if overdue {
			// With sums, the question takes a stream. A director that receives no packets is then not taken for an old one.
			ask.Sums = set.Sums()
			to = append(to, n.members.audience(n.opts.Name, Audience{Role: RoleAgent, Region: n.opts.region()})...)
		}
		to = slices.DeleteFunc(to, func(d *memberlist.Node) bool { return !allowSend(s.compared, d.Name, n.now()) })
		n.sendChangeMessage("digest", ask, to)
		return catchUpPoll
	}
	if n.opts.role() == RoleDirector && set.Len() > 0 {
		n.sendChangeMessage("digest", changeMessage{Digest: set.Digest()}, n.members.audience(n.opts.Name, directors))
	}
	return time.Second
}

// compareDigest starts a comparison with a peer whose digest keeps differing. If the digests are equal and the peer's is
// conclusive, this member has caught up. That of a peer that may have just started too is not, as when an agent and a
// director share a machine. So an agent's counts only for a director that has no other to ask.
func (n *Node) compareDigest(peer string, digest uint64, conclusive bool) {
	s, now := n.changeSync, n.now()
	set, _ := n.ChangeSet()
	since, differed := s.differing[peer]
	switch {
	case digest == set.Digest():
		delete(s.differing, peer)
		delete(s.pulling, peer)
		awaitsAgents := n.opts.role() == RoleDirector && n.ChangesMissing() != nil
		if conclusive && !awaitsAgents {
			s.catchUp()
		}
	case !differed:
		if len(s.differing) >= maxMembers {
			clear(s.differing)
			clear(s.pulling)
		}
		s.differing[peer] = now
	case now.Sub(since) >= differenceGrace && allowSend(s.compared, peer, now):
		n.replyTo(peer, "sums", changeMessage{Digest: set.Digest(), Sums: set.Sums(), Ask: true})
	}
}

// handleChangeMessage performs the next step of an exchange.
func (n *Node) handleChangeMessage(raw []byte) {
	m, sender, refused := n.openChangeMessage(raw)
	if sender == nil {
		n.metrics.refused.WithLabelValues(string(refused)).Inc()
		return
	}
	s, now, fromDirector := n.changeSync, n.now(), sender.Role == fleet.RoleDirector
	progress := m.Batch != nil && n.mergeChanges(m.From, m.Batch, n.historyFrom(sender))
	set, _ := n.ChangeSet()
	n.notePeerChanges(&m, sender, set)
	senderIsStarting := m.Complete != nil && !*m.Complete
	couldMislead := senderIsStarting && n.ChangesMissing() == nil // a member without state keeps waiting anyway
	conclusive := fromDirector && !couldMislead
	switch {
	case m.Digest == set.Digest():
		n.compareDigest(m.From, m.Digest, conclusive)
		if m.Ask {
			n.replyTo(m.From, "digest", changeMessage{Digest: set.Digest()})
		}
	case m.Holdings != nil:
		if missing := set.Beyond(m.Holdings, maxPulledBytes); len(missing) > 0 {
			n.replyTo(m.From, "batch", changeMessage{Digest: set.Digest(), Sums: set.Sums(), Batch: new(changeset.Pack(missing))})
		}
	case m.Sums != nil:
		if m.Ask {
			n.replyTo(m.From, "sums", changeMessage{Digest: set.Digest(), Sums: set.Sums()})
		}
		if progress {
			s.pulling[m.From] = now
		} else if m.Batch != nil || now.Sub(s.pulling[m.From]) < pullTimeout {
			return
		}
		if held := set.Holdings(m.Sums, n.intN(changeset.Buckets), maxPulledBuckets); len(held) > 0 {
			n.replyTo(m.From, "holdings", changeMessage{Digest: set.Digest(), Holdings: held})
		}
	case m.Ask:
		n.replyTo(m.From, "sums", changeMessage{Digest: set.Digest(), Sums: set.Sums(), Ask: true})
	case m.Batch == nil:
		n.compareDigest(m.From, m.Digest, conclusive)
	}
}

// mergeChanges adds the authentic changes of a peer's batch, and reports whether any was new.
func (n *Node) mergeChanges(peer string, b *changeset.Batch, history changeset.History) bool {
	s := n.changeSync
	held, _ := n.ChangeSet()
	entries, err := changeset.Verifier{Roots: n.opts.Roots, Now: n.now(), History: history}.Verify(b, held)
	// Honest agents hold the changes of former operators too. Another agent gets those from a director.
	isHistory := errors.As(err, new(changeset.FormerOperatorError))
	if err != nil && (!isHistory || n.opts.role() == RoleDirector) {
		if !isHistory {
			n.metrics.refused.WithLabelValues(string(certReason(err))).Inc()
		}
		if !s.logged[peer] && len(s.logged) < maxTracked {
			s.logged[peer] = true
			n.log.Warn("rejected a change to keys or routes", "from", peer, "err", err)
		}
	}
	changed, _ := n.changeStore.update(func(set *changeset.Set) (*changeset.Set, error) { return set.Add(entries), nil })
	if changed {
		s.progressed = n.now()
		n.logChanges(entries)
	}
	return changed
}

// pushChanges sends newly submitted changes to all members, unless they are many.
func (n *Node) pushChanges(entries []*changeset.Entry) {
	if len(entries) > maxPushed {
		return
	}
	set, _ := n.ChangeSet()
	step := "push " + strconv.FormatUint(set.Digest()>>1%pushQueueKeys, 10)
	n.sendChangeMessage(step, changeMessage{Digest: set.Digest(), Batch: new(changeset.Pack(entries))}, n.members.audience(n.opts.Name, Audience{}))
}

// replyTo sends a message to one peer. Right after a partition, that peer may still count as dead.
func (n *Node) replyTo(peer, step string, m changeMessage) {
	n.sendChangeMessage(step, m, n.members.filter(func(e *member) bool {
		return e.Name == peer && e.verified && (e.State == MemberAlive || e.State == MemberDead && !e.Linked)
	}))
}

// sendChangeMessage signs and sends m. In a send queue it replaces an earlier message of the same step.
func (n *Node) sendChangeMessage(step string, m changeMessage, to []*memberlist.Node) {
	if len(to) == 0 {
		return
	}
	m.From = n.opts.Name
	if n.opts.RequireChanges {
		m.Complete = new(n.changeSync.isCaughtUp() && n.ChangesMissing() == nil)
	}
	raw := sealChangeMessage(n.Identity(), &m)
	for _, node := range to {
		n.metrics.sent.WithLabelValues(changeKind, n.sendMessage(node, "changes "+step, raw)).Inc()
		n.metrics.recordBytes.WithLabelValues(changeKind, "sent").Add(float64(len(raw)))
	}
}

// changeKind is the kind of these messages in metrics.
const changeKind = "change"

func sealChangeMessage(by *fleet.Identity, m *changeMessage) []byte {
	text, _ := json.Marshal(m) // strings, bytes and numbers always marshal
	return slices.Concat([]byte{typeChanges}, by.Cert.KeyID[:], by.Sign(changeSyncDomain, text), text)
}

// openChangeMessage returns a message and the certificate of the member that signed it, or the reason to refuse it.
func (n *Node) openChangeMessage(raw []byte) (m changeMessage, sender *fleet.Cert, refused trust.Reason) {
	const sigAt, textAt = len(fleet.KeyID{}), len(fleet.KeyID{}) + ed25519.SignatureSize
	if len(raw) < textAt || len(raw) > wire.MaxState {
		return m, nil, trust.Malformed
	}
	n.metrics.recordBytes.WithLabelValues(changeKind, "received").Add(float64(len(raw)))
	switch sender = n.validCert(fleet.KeyID(raw[:sigAt])); {
	case sender == nil:
		return m, nil, trust.UnknownKey
	case sender.Verify(changeSyncDomain, raw[textAt:], raw[sigAt:textAt], n.now()) != nil:
		return m, nil, trust.Forged
	case sender.Role == fleet.RoleOperator:
		return m, nil, trust.Role
	case json.Unmarshal(raw[textAt:], &m) != nil:
		return m, nil, trust.Malformed
	case !sender.Owns(m.From):
		return m, nil, trust.Name
	}
	return m, sender, ""
}
