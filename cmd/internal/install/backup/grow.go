package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// Growth follows a gateway from rhumb init, which copies its keys and records, until it has stopped and the fleet has started.
// What changes meanwhile becomes the fleet's signed changes. They are signed when they are made, because the account that
// later starts the member may be unable to read the operator's key.
type Growth struct {
	Command string       `json:"command"`
	Gateway home.Gateway `json:"gateway"`
	// CA identifies the fleet.
	CA string `json:"ca"`
	// Carried holds each record as the fleet last got it. One without a version came in the keys file.
	Carried []changeset.Change `json:"carried"`
	// Signed holds those with a version, once any has changed.
	Signed *changeset.Batch `json:"signed,omitempty"`
	// Started is set if the member has started beside the gateway.
	Started bool `json:"started,omitempty"`
}

// ReadGrown returns a gateway's keys and changes as the files of a new fleet's keys directory, and the growth that they begin.
func ReadGrown(from *home.Installation, now time.Time) (files map[string][]byte, g *Growth, err error) {
	if err := from.Check(); err != nil {
		return nil, nil, err
	}
	g = &Growth{Command: from.Command, Gateway: from.Gateway}
	keys, records, err := g.read()
	if err != nil {
		return nil, nil, err
	}
	for _, ref := range access.SortedRefs(records) {
		c := records[ref]
		if !isInKeysFile(ref) {
			c.Follow(nil, home.Serve, now)
		}
		g.Carried = append(g.Carried, c)
	}
	files = map[string][]byte{}
	if home.IsFile(from.Keys) {
		files[home.KeysName] = keys.Text()
		files[home.PepperName], err = os.ReadFile(from.Pepper)
	}
	if changes := g.Changes(); err == nil && len(changes) > 0 {
		files[ChangesName], err = EncodeChanges(changes)
	}
	return files, g, err
}

func isInKeysFile(ref access.Ref) bool {
	return ref.Kind == changeset.Key || ref.Kind == changeset.TokenKind
}

func refOf(c *changeset.Change) access.Ref { return access.Ref{Kind: c.Kind, Name: c.Name} }

// read returns the gateway's keys file, and all its records without versions.
func (g *Growth) read() (*keysfile.Version, map[access.Ref]changeset.Change, error) {
	keys, err := keysfile.Open(g.Gateway.Keys)
	if err != nil {
		return nil, nil, err
	}
	all, err := routesfile.Load(g.Gateway.Routes)
	if err != nil {
		return nil, nil, err
	}
	for _, k := range keys.Keys {
		c, err := access.Edit{Ref: access.KeyRef(k.ID), Record: k}.Change()
		if err != nil {
			return nil, nil, err
		}
		all = append(all, c)
	}
	for mark := range keys.Used() {
		all = append(all, changeset.Change{Kind: changeset.TokenKind, Name: mark, Record: []byte("{}")})
	}
	records := map[access.Ref]changeset.Change{}
	for _, c := range all {
		records[refOf(&c)] = c
	}
	return keys, records, nil
}

func growthFile(stateDir string) string { return filepath.Join(stateDir, "changes", "growth.json") }

// File returns where the growth is stored.
func (g *Growth) File() string { return growthFile(g.Gateway.Dir) }

// FindGrowth returns the growth in the first state directory that has one which this user can read, or nil.
func FindGrowth(stateDirs ...string) (*Growth, error) {
	for _, dir := range stateDirs {
		text, err := os.ReadFile(growthFile(dir))
		if dir == "" || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			continue
		}
		g := new(Growth)
		if err == nil {
			err = json.Unmarshal(text, g)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w; delete it, and repeat in the fleet what you have changed since rhumb init", growthFile(dir), err)
		}
		g.Gateway.Command = g.Command
		if g.Gateway.Dir != dir { // the directory has moved
			g.Gateway = home.InDir(g.Command, dir).Gateway
		}
		return g, nil
	}
	return nil, nil //nolint:nilnil // most machines have none
}

// Begin stores the growth into the fleet that rhumb init has just written.
func (g *Growth) Begin(dir scaffold.Dir) error {
	roots, err := fleet.LoadRoots(dir.Keys().FleetCert())
	if err != nil {
		return err
	}
	g.CA = roots.IDs()[0]
	return g.Save()
}

func (g *Growth) installation() *home.Installation { return home.InDir(g.Command, g.Gateway.Dir) }

// Save stores the growth in the gateway's state directory.
func (g *Growth) Save() error {
	text, err := json.Marshal(g)
	if err != nil {
		return err
	}
	return g.installation().AsOwner(func() error {
		if err := os.MkdirAll(filepath.Dir(g.File()), 0o700); err != nil {
			return err
		}
		return atomicfile.Write(g.File(), text)
	})
}

// LeadsTo reports whether the keys directory of rhumb init, or a member's directory, is of the growth's fleet.
func (g *Growth) LeadsTo(keys scaffold.Keys) bool {
	roots, err := fleet.LoadRoots(keys.FleetCert())
	return err == nil && slices.Contains(roots.IDs(), g.CA)
}

// IsOver reports whether the fleet has replaced the gateway, whose files then no longer count.
func (g *Growth) IsOver() bool { return g.Started && g.installation().Kind != home.Running }

// MemberStarted notes that the member runs, which ends the growth unless the gateway runs too.
func (g *Growth) MemberStarted() error {
	g.Started = true
	if g.IsOver() {
		return os.Remove(g.File())
	}
	return g.Save()
}

// Changes returns the records that the fleet is to have as signed changes.
func (g *Growth) Changes() []changeset.Change {
	return slices.DeleteFunc(slices.Clone(g.Carried), func(c changeset.Change) bool { return len(c.Version) == 0 })
}

// Uncarried returns what has changed on the gateway since the fleet last got its records.
func (g *Growth) Uncarried(now time.Time) (changes []changeset.Change, err error) {
	if g.IsOver() {
		return nil, nil
	}
	var records map[access.Ref]changeset.Change
	err = g.installation().AsOwner(func() (err error) {
		_, records, err = g.read()
		return err
	})
	if err != nil {
		return nil, err
	}
	hasKeys, hasRoutes := home.IsFile(g.Gateway.Keys), home.IsFile(g.Gateway.Routes)
	carried := map[access.Ref]changeset.Change{}
	for _, c := range g.Carried {
		ref := refOf(&c)
		carried[ref] = c
		// A file that was moved away removes nothing, and marks are never removed.
		isRemovable := ref.Kind == changeset.Key && hasKeys || !isInKeysFile(ref) && hasRoutes
		if _, exists := records[ref]; !exists && isRemovable {
			records[ref] = changeset.Change{Kind: c.Kind, Name: c.Name, Remove: true}
		}
	}
	for _, ref := range access.SortedRefs(records) {
		before, after := carried[ref], records[ref]
		if !bytes.Equal(compact(before.Record), compact(after.Record)) {
			after.Replace([]changeset.Change{before}, home.Serve, now, weightOf(&before, &after))
			changes = append(changes, after)
		}
	}
	return changes, nil
}

func compact(record json.RawMessage) []byte {
	text, _ := json.Marshal(record) // it has been decoded or encoded
	return text
}

// weightOf ranks a change against those that operators make in the fleet at the same time.
func weightOf(before, after *changeset.Change) int64 {
	var old, next keyring.Key
	if after.Kind != changeset.Key || before.ReadRecord(&old) != nil || after.ReadRecord(&next) != nil {
		return 0
	}
	return keyring.Weight(&old, &next)
}

// Carry gives the gateway's latest changes to the directory of rhumb init, and signs them for the member.
func (g *Growth) Carry(dir scaffold.Dir, sign func([]changeset.Change) (*changeset.Batch, error), now time.Time) error {
	unlock, err := atomicfile.LockDir(string(dir))
	if err != nil {
		return err
	}
	defer unlock()
	latest, err := FindGrowth(g.Gateway.Dir) // another command may have had the lock
	if latest == nil {
		return err
	}
	*g = *latest
	changes, err := g.Uncarried(now)
	if len(changes) == 0 {
		return err
	}
	if home.IsFile(g.Gateway.Keys) && !g.Gateway.HasPepperOf(dir.Keys()) {
		return fmt.Errorf("%s is not the fleet's pepper", g.Gateway.Pepper)
	}
	g.Carried = Latest(append(g.Carried, changes...))
	if g.Signed, err = sign(g.Changes()); err != nil {
		return err
	}
	if err := editKeysFile(dir.Keys().APIKeys(), changes); err != nil {
		return err
	}
	if err := RefreshCopy(dir, changes); err != nil {
		return err
	}
	return g.Save()
}

// editKeysFile makes the changes in the file that machines get, so that none accepts a revoked key while it lacks the changes.
func editKeysFile(path string, changes []changeset.Change) error {
	keys := map[string]*keyring.Key{}
	for _, c := range changes {
		switch {
		case c.Kind != changeset.Key:
		case c.Remove:
			keys[c.Name] = nil
		default:
			keys[c.Name] = new(keyring.Key)
			if err := c.ReadRecord(keys[c.Name]); err != nil {
				return err
			}
		}
	}
	if len(keys) == 0 {
		return nil
	}
	file, err := keysfile.Open(path)
	if err != nil {
		return err
	}
	save, err := file.Draft(keys)
	if err != nil {
		return err
	}
	return save()
}
