// Package changefile keeps the signed changes of a fleet of one, which is the gateway of a state directory. Commands write
// the file under a lock, whether or not the gateway runs, and the gateway only reads it.
//
// identity.go has the fleet's CA and operator, and pending.go the withdrawals on a full disk. earlier.go imports what
// earlier releases have stored, and growth.go hands the changes to the fleet's first member.
package changefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// Name is the file of changes in a state directory.
const Name = "policy.changes"

// Member is the name under which a lone gateway counts the versions of its changes.
const Member = "serve"

// File is the store of a lone gateway.
type File struct {
	// Dir is the state directory. Without one, there are no signed changes.
	Dir string
	// Keys is the gateway's keys file, and Routes the file of its records up to release 0.9.0. Neither is ever written.
	Keys, Routes string

	ofGrowth *identity // see WithOperatorOf
}

// Path returns the file of changes, or "" without a state directory.
func (f File) Path() string { return f.path(Name) }

func (f File) path(name string) string {
	if f.Dir == "" {
		return ""
	}
	return filepath.Join(f.Dir, name)
}

// Contents is a store as it was at one time.
type Contents struct {
	// Set has all changes that are in effect.
	Set *changeset.Set
	// Pending is true if some are withdrawals that the file lacks, because the disk was full.
	Pending bool

	saved    *changeset.Set     // the file's own
	unsigned []changeset.Change // the others, which the next write signs
	markers  []string           // see pending.go
	sum      uint64             // of the file's bytes, or 0 if there is no file
}

// Read returns the store's changes. Any damage is an error, since it may hide a revocation.
func (f File) Read() (*Contents, error) { return f.Refresh(new(Contents)) }

// Refresh is like [File.Read], but does not decode the file again if it is unchanged since an earlier result.
func (f File) Refresh(earlier *Contents) (*Contents, error) {
	c, err := f.readSaved(earlier)
	if err != nil {
		return nil, fmt.Errorf("read the keys, routes, teams and prices: %w; move the file away, and run rhumb restore", err)
	}
	c.Set = c.saved
	for _, unsaved := range []func(*Contents) ([]changeset.Change, error){f.readGrowth, f.readRoutes, f.readFileWithdrawals, f.readMarkers} {
		changes, err := unsaved(c)
		if err == nil {
			err = c.addUnsigned(changes)
		}
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

// readSaved looks at the markers and the identity first, because a writer removes and creates them after it has written the file.
func (f File) readSaved(earlier *Contents) (c *Contents, err error) {
	c = &Contents{saved: new(changeset.Set)}
	if c.markers, err = f.listMarkers(); err != nil {
		return nil, err
	}
	hasIdentity := exists(f.path(IdentityName))
	c.sum, err = sumOf(f.Path())
	switch {
	case errors.Is(err, fs.ErrNotExist) && !hasIdentity:
		return c, nil
	case err != nil:
		return nil, err
	}
	if c.sum == earlier.sum {
		c.saved = earlier.saved
		return c, nil
	}
	entries, err := changeset.ReadEntries(f.Path())
	c.saved = c.saved.Add(entries)
	return c, err
}

// sumOf returns a hash of a file, which is never 0.
func sumOf(path string) (uint64, error) {
	in, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = in.Close() }()
	sum := xxhash.New()
	_, err = io.Copy(sum, in)
	return sum.Sum64() | 1, err
}

func (c *Contents) addUnsigned(changes []changeset.Change) error {
	entries, err := changeset.Unsigned(changes...)
	c.Set, c.unsigned = c.Set.Add(entries), append(c.unsigned, changes...)
	return err
}

// Equal reports whether nothing has changed between two readings.
func (c *Contents) Equal(other *Contents) bool {
	return c.sum == other.sum && slices.Equal(c.markers, other.markers) && len(c.unsigned) == len(other.unsigned)
}

// HasKeys reports whether a key has ever been created or revoked.
func (c *Contents) HasKeys() bool {
	some, _ := c.Set.Page(changeset.Key, 0, 1)
	return len(some) > 0
}

// InForce returns the change that applies to each record.
func (c *Contents) InForce() (all []changeset.Change) {
	for current := range c.Set.Since(new(changeset.Set)) {
		all = append(all, c.Set.InForce(current[0].Kind, current[0].Name))
	}
	return all
}

// current returns the changes that the next one to a record must follow.
func (c *Contents) current(kind, name string) (changes []changeset.Change) {
	for _, e := range c.Set.Current(kind, name) {
		changes = append(changes, e.Change)
	}
	return changes
}

// Submit signs and saves changes, all or none. Each must follow those of its record, or the error is [changeset.ErrConflict].
// known is an earlier reading. Submit returns the contents directly before and after the changes.
func (f File) Submit(known *Contents, changes []changeset.Change, now time.Time) (before, after *Contents, err error) {
	if err := os.MkdirAll(f.Dir, 0o700); err != nil {
		return nil, nil, err
	}
	unlock, err := atomicfile.LockDir(f.Dir)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	if before, err = f.Refresh(known); err != nil {
		return nil, nil, err
	}
	id, err := f.identity(now)
	if err != nil {
		return nil, nil, err
	}
	entries, err := changeset.SignEntries(id.operator, changes...)
	if err != nil {
		return nil, nil, err
	}
	if _, err := before.Set.Submit(entries, now); err != nil {
		return nil, nil, err
	}
	after, err = f.save(id, before, entries)
	if err != nil {
		if err := f.leavePending(before, changes, err); err != nil {
			return nil, nil, err
		}
		after, err = f.Refresh(before)
	}
	return before, after, err
}

// Settle signs and saves all that is in effect but not in the file. It creates the fleet's identity if there is none.
func (f File) Settle(now time.Time) (*Contents, error) {
	_, after, err := f.Submit(new(Contents), nil, now)
	return after, err
}

// save replaces the file atomically, so that a reader never has to tell a partial write from damage.
func (f File) save(id *identity, before *Contents, entries []*changeset.Entry) (*Contents, error) {
	imported := slices.Clone(before.unsigned)
	for i := range imported {
		imported[i] = imported[i].SignableFrom(id.operator.Cert.NotBefore)
	}
	signed, err := changeset.SignEntries(id.operator, imported...)
	if err != nil {
		return nil, err
	}
	if err := f.saveIdentity(id, before.saved); err != nil {
		return nil, err
	}
	set := before.saved.Add(signed).Add(entries)
	if set != before.saved {
		if err := f.write(id, set); err != nil {
			return nil, err
		}
	}
	f.removeMarkers(before.markers)
	sum, err := sumOf(f.Path())
	return &Contents{Set: set, saved: set, sum: sum}, err
}

func (f File) write(id *identity, set *changeset.Set) error {
	return saveFile(&changeset.File{Path: f.Path(), Fleet: id.roots.IDs()}, set)
}

// saveFile is changed only by tests.
var saveFile = (*changeset.File).Save

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
