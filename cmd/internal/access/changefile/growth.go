package changefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// rhumb init keeps the gateway's CA, so the fleet's members accept its changes as they are. The gateway serves on until a
// member replaces it.

// Files in the directory of the identity.
const (
	copiedName = "copied-keys.yaml" // the keys file as rhumb init has copied it
	grownName  = "grown"            // a member has replaced the gateway
)

// IsOf reports whether the keys directory of rhumb init, or a member's directory, is of the gateway's fleet.
func (f File) IsOf(keys scaffold.Keys) bool {
	roots, err := fleet.LoadRoots(keys.FleetCert())
	if err != nil || f.Dir == "" {
		return false
	}
	if own, err := fleet.LoadRoots(f.Identity().FleetCert()); err == nil {
		return slices.Contains(roots.IDs(), own.IDs()[0])
	}
	g, _ := f.loadGrowth() // reading the changes reports the error
	return slices.Contains(roots.IDs(), g.CA)
}

// HasGrown reports whether a member has replaced the gateway.
func (f File) HasGrown() bool { return f.Dir != "" && exists(f.Identity().Path(grownName)) }

// NoteCopy records the text of the keys file that the fleet starts with, so that [File.Bequest] finds later edits.
func (f File) NoteCopy(text []byte) error {
	return atomicfile.Write(f.Identity().Path(copiedName), text)
}

// Bequest returns all changes for the member that replaces the gateway. It first signs the edits of the keys file since rhumb init.
func (f File) Bequest(now time.Time) (*changeset.Batch, error) {
	c, err := f.Read()
	if err != nil {
		return nil, err
	}
	g, err := f.loadGrowth()
	if err != nil {
		return nil, err
	}
	edits, err := f.editsOfKeysFile(c, &g, now)
	if err != nil {
		return nil, err
	}
	if len(edits) == 0 && !exists(f.path(IdentityName)) && g.hasCarried(c.unsigned) {
		return g.Signed, nil
	}
	if _, c, err = f.Submit(c, edits, now); err == nil && c.Pending {
		err = fmt.Errorf("the disk of %s is full", f.Dir)
	}
	if err != nil {
		return nil, err
	}
	return new(changeset.Pack(slices.Concat(slices.Collect(c.Set.Since(new(changeset.Set)))...))), nil
}

// editsOfKeysFile returns a change for each key whose entry differs from the fleet's copy, and is in effect.
func (f File) editsOfKeysFile(c *Contents, g *growth, now time.Time) (edits []changeset.Change, err error) {
	listed, err := f.listedKeys()
	if listed == nil {
		return nil, err // a file that was moved away revokes nothing
	}
	copied, err := f.copiedKeys(g)
	if err != nil {
		return nil, err
	}
	ids := slices.AppendSeq(slices.Collect(maps.Keys(listed)), maps.Keys(copied))
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		var amended keyring.Key
		if change := c.Set.InForce(changeset.Key, id); change.Name != "" {
			_ = change.ReadRecord(&amended) // one that cannot be read still prevails
			if !amended.FromFile {
				continue
			}
		}
		if k := listed[id]; k != nil && k.Hash == amended.Hash {
			if old := copied[id]; old != nil && old.Hash == k.Hash {
				continue
			}
			amended.FromFile, listed[id] = false, &amended
		}
		edit, differs, err := followKey(id, copied[id], listed[id], c.current(changeset.Key, id), now)
		if err != nil {
			return nil, err
		}
		if differs {
			edits = append(edits, edit)
		}
	}
	return edits, nil
}

// followKey returns the change from one version of a key to another, unless they are equal. Either is nil if there is no such key.
func followKey(id string, before, after *keyring.Key, current []changeset.Change, now time.Time) (change changeset.Change, differs bool, err error) {
	var weight int64
	switch {
	case before == nil && after == nil, before != nil && after != nil && before.Digest() == after.Digest():
		return change, false, nil
	case before != nil && after != nil:
		weight = keyring.Weight(before, after)
	}
	change = changeset.Change{Kind: changeset.Key, Name: id, Remove: after == nil, By: operatorName}
	if after != nil {
		err = change.SetRecord(*after)
	}
	change.Replace(current, Member, now, weight)
	return change, true, err
}

// listedKeys returns the keys of the keys file by ID, or nil if there is no such file.
func (f File) listedKeys() (map[string]*keyring.Key, error) {
	keys, err := keysfile.Load(f.Keys)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // no file is no error
	} else if err != nil {
		return nil, err
	}
	return byID(keys), nil
}

// copiedKeys returns the keys that the fleet got in its keys file.
func (f File) copiedKeys(g *growth) (map[string]*keyring.Key, error) {
	file, err := keysfile.Open(f.Identity().Path(copiedName))
	if err != nil {
		return nil, err
	}
	copied := byID(file.Keys)
	for _, c := range g.Carried {
		if c.Kind == changeset.Key && len(c.Version) == 0 {
			copied[c.Name] = new(keyring.Key)
			err = errors.Join(err, json.Unmarshal(c.Record, copied[c.Name]))
		}
	}
	return copied, err
}

func byID(keys []keyring.Key) map[string]*keyring.Key {
	all := map[string]*keyring.Key{}
	for i := range keys {
		all[keys[i].ID] = &keys[i]
	}
	return all
}

// Retire notes that a member has replaced the gateway. It deletes the private keys, which the member's account must not have.
func (f File) Retire() error {
	if err := os.MkdirAll(string(f.Identity()), 0o700); err != nil {
		return err
	}
	if !exists(f.Path()) { // an identity without this file would mean a loss
		if err := saveFile(&changeset.File{Path: f.Path(), Fleet: []string{"-"}}, new(changeset.Set)); err != nil {
			return err
		}
	}
	err := atomicfile.Write(f.Identity().Path(grownName), nil)
	for _, file := range f.spentFiles() {
		if err == nil && exists(file) {
			err = os.Remove(file)
		}
	}
	return err
}

func (f File) spentFiles() []string {
	return []string{f.Identity().FleetKey(), f.Identity().Operator() + ".key", f.path(growthName)}
}

// PrepareReturn returns the function that undoes a later [File.Retire], for a member that fails its first start.
func (f File) PrepareReturn() (undo func() error) {
	if f.HasGrown() {
		return func() error { return nil }
	}
	texts := map[string][]byte{}
	for _, file := range f.spentFiles() {
		if text, err := os.ReadFile(file); err == nil {
			texts[file] = text
		}
	}
	return func() error {
		for file, text := range texts {
			if err := atomicfile.Write(file, text); err != nil {
				return err
			}
		}
		if !f.HasGrown() {
			return nil
		}
		if !exists(f.Identity().FleetCert()) { // Retire has made the directory
			return os.RemoveAll(string(f.Identity()))
		}
		return os.Remove(f.Identity().Path(grownName))
	}
}
