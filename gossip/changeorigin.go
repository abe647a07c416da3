package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

// This file decides when a member that started without a file of changes has them all: when its set equals that of a peer
// that has them, or when the fleet has none.

const (
	// rolloutPeriod is the age of its CA up to which a fleet of unknown stage may have directors that have never run.
	rolloutPeriod = 7 * 24 * time.Hour
	// rejoinWait is how long a director without state gives the agents of an older fleet to find it again.
	rejoinWait = 5 * time.Second
	// recoveryPeriod is how long a director that had no state goes on taking the changes of former operators from agents,
	// since the first agent to respond may have lacked some.
	recoveryPeriod = 10 * time.Minute
	// missingWarnAfter is how long a member waits for the changes before it logs a warning.
	missingWarnAfter = 15 * time.Second
)

// changeSearch is the state of a member's wait for the fleet's changes. Only the exchange's loop uses it.
type changeSearch struct {
	started  time.Time
	doubted  time.Time // when the fleet last did not seem to be without changes
	missing  time.Time // when the changes were last missing
	reported bool      // a peer has sent the digest of some changes
	warned   bool
	stage    fleetstage.Stage
}

// fleetSigns is what a member without state knows about its fleet.
type fleetSigns struct {
	role       Role
	changes    bool // some member has reported changes
	stage      fleetstage.Stage
	created    time.Time // of the CA
	started    time.Time
	allReached bool // no seed and no known member is unreachable
	expired    bool // this member's certificate has expired, so its peers' silence proves nothing
	upgraded   bool // the director's state is from a release that saved no empty set
}

// unchanged reports whether the fleet seems to have no changes. An agent leaves that to the directors.
func (f fleetSigns) unchanged(now time.Time) bool {
	switch {
	case f.role == RoleAgent, f.changes, f.expired && !f.upgraded:
		return false
	case f.upgraded, f.stage == fleetstage.New:
		return true
	case f.stage == fleetstage.Unknown && f.started.Sub(f.created) < rolloutPeriod:
		return true
	default:
		return f.allReached && now.Sub(f.started) >= rejoinWait
	}
}

// beingSetUp reports whether the fleet is new, so that an agent may use its files while it waits.
func (f fleetSigns) beingSetUp(now time.Time) bool {
	return f.stage == fleetstage.New && now.Sub(f.started) >= catchUpWait
}

// FleetIsBeingSetUp reports whether this member lacks the changes of a fleet that [Options.StageFile] calls new, and in
// which no member has been known to have any.
func (n *Node) FleetIsBeingSetUp() bool { return n.changeStore.beingSetUp.Load() }

// ChangesMissing returns an error while this member may lack changes of any age, because it started without its file and
// no other member has confirmed its set. It always returns nil without [Options.RequireChanges].
func (n *Node) ChangesMissing() error {
	if !n.opts.RequireChanges || n.changeStore.complete.Load() {
		return nil
	}
	return fmt.Errorf("%s started without state, and waits for a member that has the fleet's changes to keys and routes; "+
		"if none is left, restore a backup, or start a director once with gossip.require_changes: false", n.opts.Name)
}

// confirmChanges ends the wait, and tells the members that may be waiting for this one.
func (n *Node) confirmChanges(reason string) {
	s := &n.changeStore
	if s.complete.Swap(true) {
		return
	}
	s.mu.Lock()
	s.notifyLocked()
	set := s.set
	s.mu.Unlock()
	n.changeSync.catchUp()
	n.log.Info("the changes to keys and routes are complete", "reason", reason, "records", set.Len())
	if n.opts.role() == RoleDirector {
		n.sendChangeMessage("digest", changeMessage{Digest: set.Digest()}, n.members.audience(n.opts.Name, Audience{}))
	}
}

// searchChanges ends the wait once the fleet has seemed to have no changes for catchUpWait.
func (n *Node) searchChanges(allReached bool) {
	s, now := &n.changeSync.search, n.now()
	err := n.ChangesMissing()
	if err == nil {
		return
	}
	s.missing = now
	signs := fleetSigns{
		role: n.opts.role(), changes: n.changesReported(), created: n.opts.Roots.Created(), started: s.started,
		allReached: allReached, upgraded: n.opts.Memory.Complete,
	}
	signs.expired = now.After(n.cert().NotAfter)
	if n.opts.Roots.ReplacesCA() || signs.changes || signs.expired {
		s.stage = fleetstage.Established
	}
	signs.stage = s.stage
	if store, is := &n.changeStore, signs.beingSetUp(now); store.beingSetUp.Swap(is) != is {
		store.mu.Lock()
		store.notifyLocked()
		store.mu.Unlock()
	}
	if !signs.unchanged(now) {
		s.doubted = now
	}
	switch {
	case now.Sub(s.doubted) >= catchUpWait:
		n.confirmChanges("no member is known to have any")
	case now.Sub(s.started) >= missingWarnAfter && !s.warned:
		s.warned = true
		n.log.Warn("the changes to keys and routes are missing", "err", err)
	}
}

// changesReported reports whether a member is known to have changes, even one that is unreachable now.
func (n *Node) changesReported() bool {
	hasChanges := func(r core.Report) bool { return isOfChanges(r.Status.Access.Changes) }
	set, _ := n.ChangeSet()
	return set.Len() > 0 || n.changeSync.search.reported || slices.ContainsFunc(n.Snapshot().Reports, hasChanges)
}

// isOfChanges reports whether a digest is that of a set that is not empty.
func isOfChanges(digest uint64) bool { return digest > new(changeset.Set).Digest() }

// notePeerChanges ends the wait if a message shows that a peer with all changes holds the same set. An agent is trusted
// only after the directors have had their chance.
func (n *Node) notePeerChanges(m *changeMessage, sender *fleet.Cert, set *changeset.Set) {
	if n.ChangesMissing() == nil || !n.recoversFrom(sender) {
		return
	}
	s, fromDirector := n.changeSync, sender.Role == fleet.RoleDirector
	s.search.reported = s.search.reported || isOfChanges(m.Digest)
	contradicted := set.Len() == 0 && n.changesReported()
	// A member without RequireChanges does not tell whether it has just lost its state, so such an agent's empty set proves nothing.
	complete := !contradicted && (fromDirector || set.Len() > 0)
	if m.Complete != nil {
		complete = *m.Complete
	}
	believed := fromDirector || s.isCaughtUp() && !contradicted
	if m.Digest == set.Digest() && complete && believed {
		n.confirmChanges(m.From + " has the same")
	}
}

// recoversFrom reports whether this member may rely on a peer for lost state. An agent relies on no other region.
func (n *Node) recoversFrom(peer *fleet.Cert) bool {
	return n.opts.role() == RoleDirector || peer.Role == fleet.RoleDirector || core.RegionID(peer.Name) == n.opts.region()
}

// historyFrom returns which changes of former operators this member takes from a peer. Directors are trusted with all
// of them, and agents only by a member that has lost its state.
func (n *Node) historyFrom(peer *fleet.Cert) changeset.History {
	recovering := n.ChangesMissing() != nil
	if n.opts.role() == RoleDirector {
		recovering = recovering || n.now().Sub(n.changeSync.search.missing) < recoveryPeriod
	}
	if peer.Role == fleet.RoleDirector || recovering && n.recoversFrom(peer) {
		return changeset.AllHistory
	}
	return changeset.KeyRevocations
}
