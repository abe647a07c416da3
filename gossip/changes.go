package gossip

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// This file holds the operators' changes to API keys and model routes. Unlike records, they never expire and can be
// too many for a push/pull, so they have their own store, file and exchange (changesync.go).

// saveRetry is the time between attempts to save the changes while the disk fails.
const saveRetry = 5 * time.Second

// changeStore holds a member's set of changes.
type changeStore struct {
	mu       sync.Mutex
	set      *changeset.Set
	replaced chan struct{} // closed when set is replaced or becomes complete
	// complete is true if set comes from this member's own file, or has been confirmed; see changeorigin.go.
	complete     atomic.Bool
	beingSetUp   atomic.Bool // see Node.FleetIsBeingSetUp
	initialStage fleetstage.Stage
	established  bool // Options.StageFile has been updated; guarded by saveMu

	saveMu  sync.Mutex
	file    *changeset.File // nil if nothing may be saved
	disk    userfile.Disk
	unsaved atomic.Bool // the last save failed, or there is no file
}

// ChangeSet returns the changes that this member holds, and a channel that is closed when it holds others or
// [Node.ChangesMissing] changes.
func (n *Node) ChangeSet() (set *changeset.Set, outdated <-chan struct{}) {
	n.changeStore.mu.Lock()
	defer n.changeStore.mu.Unlock()
	return n.changeStore.set, n.changeStore.replaced
}

// ChangesUnsaved reports whether this member holds changes that it could not save.
func (n *Node) ChangesUnsaved() bool { return n.changeStore.unsaved.Load() }

// Name returns the member's name.
func (n *Node) Name() string { return n.opts.Name }

// update replaces the set by the result of change, and reports whether that differs.
func (s *changeStore) update(change func(*changeset.Set) (*changeset.Set, error)) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, err := change(s.set)
	if err != nil || next == s.set {
		return false, err
	}
	s.set = next
	s.notifyLocked()
	return true, nil
}

func (s *changeStore) notifyLocked() {
	close(s.replaced)
	s.replaced = make(chan struct{})
}

// SubmitChanges verifies changes that an operator has sent to this member, stores and saves them, and passes them on.
// It accepts all or none. Each must follow the changes that this member holds for its record.
func (n *Node) SubmitChanges(b *changeset.Batch) error {
	if len(b.Changes) == 0 {
		return errors.New("the request has no signed change; use rhumb keys or rhumb routes")
	}
	if !n.changeSync.isCaughtUp() {
		return fmt.Errorf("%s has just started and is fetching the fleet's changes; %w", n.opts.Name, changeset.ErrConflict)
	}
	if err := n.ChangesMissing(); err != nil {
		return fmt.Errorf("%w; %w", err, changeset.ErrConflict)
	}
	return n.takeChanges(b, (*changeset.Set).Submit)
}

// RestoreChanges is like [Node.SubmitChanges] for the changes of a backup, which a current operator has signed again
// with their old versions. Later changes prevail over them, wherever those are held. After the last batch, which may be
// empty, this member no longer waits for the fleet's changes.
func (n *Node) RestoreChanges(b *changeset.Batch, last bool) error {
	if err := n.takeChanges(b, (*changeset.Set).Restore); err != nil || !last {
		return err
	}
	n.confirmChanges("an operator restored a backup")
	n.saveChanges()
	return nil
}

// takeChanges verifies an operator's batch, adds it to the set, saves it and passes it on.
func (n *Node) takeChanges(b *changeset.Batch, add func(*changeset.Set, []*changeset.Entry, time.Time) (*changeset.Set, error)) error {
	held, _ := n.ChangeSet()
	entries, err := changeset.Verifier{Roots: n.opts.Roots, Now: n.now()}.Verify(b, held)
	if err != nil {
		if errors.Is(err, fleet.ErrRefused) {
			n.metrics.refused.WithLabelValues(string(certReason(err))).Inc()
		}
		return err
	}
	changed, err := n.changeStore.update(func(s *changeset.Set) (*changeset.Set, error) { return add(s, entries, n.now()) })
	if !changed {
		return err
	}
	n.logChanges(entries)
	n.pushChanges(entries)
	n.saveChanges()
	return nil
}

// maxLoggedNames is the number of records that one line of the log names.
const maxLoggedNames = 100

// logChanges says who has changed which records. Many changes share their lines.
func (n *Node) logChanges(entries []*changeset.Entry) {
	if len(entries) <= maxPushed {
		for _, e := range entries {
			n.log.Info("received operator's change", "kind", e.Kind, "name", e.Name, "removed", e.Remove, "owner", e.By)
		}
		return
	}
	type group struct {
		kind, owner string
		removed     bool
	}
	names := map[group][]string{}
	for _, e := range entries {
		if g := (group{e.Kind, e.By, e.Remove}); e.Kind != changeset.TokenKind {
			names[g] = append(names[g], e.Name)
		}
	}
	for g, all := range names {
		for some := range slices.Chunk(all, maxLoggedNames) {
			n.log.Info("received operators' changes", "count", len(some), "kind", g.kind, "names", some, "removed", g.removed, "owner", g.owner)
		}
	}
}

// loadChanges restores the saved changes. An unusable file is no error, because peers can supply them.
func (n *Node) loadChanges() {
	s := &n.changeStore
	s.set, s.replaced = new(changeset.Set), make(chan struct{})
	if n.opts.StageFile != "" {
		s.initialStage = fleetstage.Read(n.opts.StageFile)
	}
	if n.opts.ChangesFile == "" {
		return
	}
	file := &changeset.File{Path: n.opts.ChangesFile, Fleet: n.opts.Roots.IDs()}
	type loaded struct {
		set     *changeset.Set
		warning string
	}
	result, err := userfile.OnDisk(&s.disk, func() (l loaded, err error) {
		l.set, l.warning, err = file.Load()
		return l, err
	})
	if err != nil {
		diagnostics.Abandoned(n.log, "the changes to keys and routes", err)
		n.log.Warn("changes to keys and routes will not be saved until a restart, because their file could not be read", "file", file.Path, "err", err)
		return
	}
	if result.warning != "" {
		n.log.Warn("failed to restore all changes to keys and routes; fetching them from the fleet", "file", file.Path, "err", result.warning)
	}
	s.set, s.file = result.set, file
	s.complete.Store(file.Found)
}

// saveChanges brings the file up to date. The file lets a member restart without waiting, so an empty set is saved too,
// and one that may lack changes is not.
func (n *Node) saveChanges() {
	s := &n.changeStore
	s.saveMu.Lock()
	defer s.saveMu.Unlock()
	if n.ChangesMissing() != nil {
		return
	}
	defer n.establishFleet()
	set, _ := n.ChangeSet()
	needsFile := set.Len() > 0 || n.opts.RequireChanges
	if s.file == nil || !needsFile {
		s.unsaved.Store(set.Len() > 0)
		return
	}
	err := s.disk.Do(func() error { return s.file.Save(set) })
	diagnostics.Wrote(n.log, "the changes to keys and routes", err)
	if failedBefore := s.unsaved.Swap(err != nil && set.Len() > 0); err != nil && !failedBefore {
		n.log.Warn("failed to save the changes to keys and routes; retrying", "file", s.file.Path, "err", err)
	}
}

// establishFleet records that a new fleet has run, so that a member that later loses its state waits for the changes.
func (n *Node) establishFleet() {
	s := &n.changeStore
	if s.initialStage != fleetstage.New || s.established {
		return
	}
	err := s.disk.Do(func() error { return fleetstage.Establish(n.opts.StageFile) })
	s.established = err == nil
	if err != nil {
		n.log.Warn("failed to save the fleet's stage", "file", n.opts.StageFile, "err", err)
	}
}

// saveChangesLoop saves each new set until ctx is canceled. It runs apart from the exchange, so that a slow disk does not
// delay a revocation.
func (n *Node) saveChangesLoop(ctx context.Context) {
	for {
		_, outdated := n.ChangeSet()
		n.saveChanges()
		var retry <-chan time.Time
		if n.ChangesUnsaved() {
			retry = time.After(saveRetry)
		}
		select {
		case <-ctx.Done():
			n.saveChanges()
			return
		case <-outdated:
		case <-retry:
		}
	}
}
