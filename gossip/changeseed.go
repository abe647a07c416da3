package gossip

import (
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// SeedChanges gives a member that is not running the changes of a batch as its own state, so that it needs no peer to
// start. It does nothing if the member has a file of changes.
func (o *Options) SeedChanges(b *changeset.Batch, now time.Time) error {
	return o.storeChanges(b, now, false)
}

// AddChanges is like [Options.SeedChanges], but adds the changes to any that the member has. Later ones prevail.
func (o *Options) AddChanges(b *changeset.Batch, now time.Time) error {
	return o.storeChanges(b, now, true)
}

func (o *Options) storeChanges(b *changeset.Batch, now time.Time, merges bool) error {
	file := &changeset.File{Path: o.ChangesFile, Fleet: o.Roots.IDs()}
	set, _, err := file.Load()
	if err != nil || file.Found && !merges {
		return err
	}
	history := changeset.NoHistory
	if merges { // they come from this machine's own disk, where they may have outlasted their signer's certificate
		history = changeset.AllHistory
	}
	entries, err := changeset.Verifier{Roots: o.Roots, Now: now, History: history}.Verify(b, set)
	if err != nil {
		return err
	}
	return file.Save(set.Add(entries))
}

// ReadChanges returns the prevailing change of each record in members' files; see [Options.ChangesFile]. It checks no signature.
func ReadChanges(files ...string) (changes []changeset.Change, err error) {
	set := new(changeset.Set)
	for _, file := range files {
		entries, err := changeset.ReadEntries(file)
		if err != nil {
			return nil, err
		}
		set = set.Add(entries)
	}
	for current := range set.Since(new(changeset.Set)) {
		changes = append(changes, set.InForce(current[0].Kind, current[0].Name))
	}
	return changes, nil
}
