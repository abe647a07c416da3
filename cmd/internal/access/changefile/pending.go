package changefile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// This file lets a key be revoked or suspended on a full disk. The withdrawal is then a marker: the name of an empty file,
// which takes no data block and outlasts a restart. Every reader applies the markers, so the next writer signs and saves them.

// The kinds of withdrawal.
const (
	revoked  = "revoked"
	disabled = "disabled"
)

// marker is named COUNT-KIND-ID. COUNT is the version of the change, so that a file which a crash has left does not affect a later one.
type marker struct {
	count    int64
	kind, id string
}

func (m marker) String() string { return fmt.Sprintf("%d-%s-%s", m.count, m.kind, m.id) }

func (f File) listMarkers() ([]string, error) { return keysfile.Pending(f.Path()) }

// HasPending returns [Contents.Pending], or false if the store cannot be read. It decodes the file only if there are markers.
func (f File) HasPending() bool {
	own, _ := f.listMarkers()
	if earlier, _ := keysfile.Pending(f.Keys); len(own)+len(earlier) == 0 {
		return false
	}
	c, err := f.Read()
	return err == nil && c.Pending
}

func (f File) removeMarkers(names []string) {
	for _, name := range names {
		_ = os.Remove(keysfile.PendingPrefix(f.Path()) + name) // see marker
	}
}

// readMarkers returns the latest withdrawal of each key that has any.
func (f File) readMarkers(c *Contents) (changes []changeset.Change, err error) {
	var markers []marker
	for _, name := range c.markers {
		count, rest, _ := strings.Cut(name, "-")
		var m marker
		m.kind, m.id, _ = strings.Cut(rest, "-")
		if m.count, err = strconv.ParseInt(count, 10, 64); err != nil || m.kind != revoked && m.kind != disabled {
			return nil, fmt.Errorf("%s%s is not a revocation or suspension; delete it", keysfile.PendingPrefix(f.Path()), name)
		}
		markers = append(markers, m)
	}
	slices.SortFunc(markers, func(a, b marker) int { return cmp.Compare(b.count, a.count) })
	seen := map[string]bool{}
	for _, m := range markers {
		if seen[m.id] || c.count(changeset.Key, m.id) >= m.count {
			continue
		}
		seen[m.id] = true
		change, applies, err := f.withdrawal(c, m)
		if err != nil {
			return nil, err
		}
		if applies {
			changes, c.Pending = append(changes, change), true
		}
	}
	return changes, nil
}

// count returns the latest version of a record, or 0.
func (c *Contents) count(kind, name string) (latest int64) {
	for _, e := range c.Set.Current(kind, name) {
		latest = max(latest, countOf(&e.Change))
	}
	return latest
}

func countOf(c *changeset.Change) int64 {
	for _, counter := range c.Version {
		if counter.Member == Member {
			return counter.Count
		}
	}
	return 0
}

// withdrawal returns the change for which a marker stands. A suspension applies only to a key that exists.
func (f File) withdrawal(c *Contents, m marker) (change changeset.Change, applies bool, err error) {
	change = changeset.Change{Kind: changeset.Key, Name: m.id, Remove: m.kind == revoked, By: operatorName}
	var weight int64
	if m.kind == disabled {
		before, err := f.keyInEffect(c, m.id)
		if before == nil {
			return change, false, err
		}
		after := *before
		after.SetDisabled(true)
		if err := change.SetRecord(after); err != nil {
			return change, false, err
		}
		change.Held = access.HeldAfter(new(c.Set.InForce(changeset.Key, m.id)), after)
		weight = keyring.Weight(before, &after)
	}
	change.Replace(c.current(changeset.Key, m.id), Member, time.UnixMicro(m.count), weight)
	return change, true, nil
}

// keyInEffect returns a key in the form from which to make its next change, or nil if the gateway has none that it can read.
func (f File) keyInEffect(c *Contents, id string) (*keyring.Key, error) {
	var k keyring.Key
	switch change := c.Set.InForce(changeset.Key, id); {
	case change.Name == "":
	case change.Remove, change.ReadRecord(&k) != nil:
		return nil, nil //nolint:nilnil,nilerr // the gateway refuses it
	case !k.FromFile:
		return &k, nil
	}
	listed, err := keysfile.Find(f.Keys, id)
	switch {
	case listed == nil:
		return nil, err
	case listed.Hash == k.Hash:
		return &k, nil
	}
	listed.FromFile = true
	return listed, nil
}

// leavePending leaves a marker for a change that only withdraws a key, and has failed for want of space. Otherwise it returns failure.
func (f File) leavePending(c *Contents, changes []changeset.Change, failure error) error {
	isFull := errors.Is(failure, syscall.ENOSPC) || errors.Is(failure, syscall.EDQUOT)
	if !isFull || len(changes) != 1 || changes[0].Kind != changeset.Key || hidesNames(f.Dir) {
		return failure
	}
	m := marker{countOf(&changes[0]), revoked, changes[0].Name}
	if !changes[0].Remove {
		m.kind = disabled
		suspension, applies, _ := f.withdrawal(c, m) // failure is the error to report
		if !applies || !slices.Equal(suspension.Record, changes[0].Record) {
			return failure
		}
	}
	// On most file systems, a link does not even need a free inode.
	file := keysfile.PendingPrefix(f.Path()) + m.String()
	if os.WriteFile(file, nil, 0o600) != nil && os.Link(f.Path(), file) != nil && os.Link(f.Keys, file) != nil {
		return failure
	}
	if atomicfile.SyncDir(f.Dir) != nil {
		return failure
	}
	return nil
}

// hidesNames reports whether someone may open the files in dir without being allowed to list them. Such a reader would miss a marker.
func hidesNames(dir string) bool {
	info, err := os.Stat(dir)
	return err != nil || (info.Mode()&0o111<<2)&^info.Mode() != 0
}
