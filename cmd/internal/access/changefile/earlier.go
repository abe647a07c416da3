package changefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// This file imports what a lone gateway stored up to release 0.9.0, apart from its keys file, which remains an input. Every
// reader converts whatever the file of changes lacks, and the next writer signs it. The old files are never changed, so an
// upgrade can be interrupted and repeated.

const (
	maxRoutes = 4 << 20
	// growthName is the record of a growth from rhumb init until the member's first start.
	growthName = "changes/growth.json"
)

// readRoutes converts the list of routes, teams, prices and corrections. Their dates become their versions.
func (f File) readRoutes(c *Contents) (changes []changeset.Change, err error) {
	text, err := userfile.Read(f.Routes, maxRoutes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &changes)
	}
	changes = slices.DeleteFunc(changes, func(old changeset.Change) bool { return c.count(old.Kind, old.Name) >= max(1, old.At.UnixMicro()) })
	for i, old := range changes {
		changes[i].Follow(c.current(old.Kind, old.Name), Member, old.At)
	}
	if err == nil {
		_, err = changeset.Unsigned(changes...)
	}
	if err != nil {
		return nil, fmt.Errorf("read the routes, teams and prices in %s: %w; correct the file, or move it away and run rhumb restore", f.Routes, err)
	}
	return changes, nil
}

// readFileWithdrawals converts the withdrawals that were left beside the keys file on a full disk.
func (f File) readFileWithdrawals(c *Contents) (changes []changeset.Change, err error) {
	if names, err := keysfile.Pending(f.Keys); len(names) == 0 {
		return nil, err
	}
	file, err := keysfile.Open(f.Keys)
	if err != nil {
		return nil, err
	}
	for id, k := range file.Withdrawn {
		if c.count(changeset.Key, id) > 0 {
			continue
		}
		m := marker{1, disabled, id} // any other change prevails
		if k == nil {
			m.kind = revoked
		}
		change, _, err := f.withdrawal(c, m)
		if err != nil {
			return nil, err
		}
		changes, c.Pending = append(changes, change), true
	}
	return changes, nil
}

// growth is the content of growthName.
type growth struct {
	// CA identifies the fleet.
	CA string `json:"ca"`
	// Carried holds each record as the fleet last got it. One without a version came in the keys file.
	Carried []changeset.Change `json:"carried"`
	// Signed holds those with a version, once any has changed.
	Signed *changeset.Batch `json:"signed"`
}

// hasCarried reports whether the fleet has been promised all the changes.
func (g *growth) hasCarried(changes []changeset.Change) bool {
	counts := map[[2]string]int64{}
	for _, c := range g.Carried {
		counts[[2]string{c.Kind, c.Name}] = countOf(&c)
	}
	return !slices.ContainsFunc(changes, func(c changeset.Change) bool { return countOf(&c) > counts[[2]string{c.Kind, c.Name}] })
}

func (f File) loadGrowth() (g growth, err error) {
	text, err := os.ReadFile(f.path(growthName))
	if errors.Is(err, fs.ErrNotExist) {
		return g, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &g)
	}
	if err != nil {
		return g, fmt.Errorf("read %s: %w; delete it, and repeat in the fleet what you have changed since rhumb init", f.path(growthName), err)
	}
	return g, nil
}

// readGrowth converts the changes that the fleet has been promised, and those that have followed them in the gateway's files.
func (f File) readGrowth(c *Contents) (changes []changeset.Change, err error) {
	g, err := f.loadGrowth()
	changes = slices.DeleteFunc(g.Carried, func(old changeset.Change) bool { return c.count(old.Kind, old.Name) >= countOf(&old) })
	if len(changes) == 0 {
		return nil, err
	}
	keys, err := f.listedKeys()
	if err != nil {
		return nil, err
	}
	routes, err := f.readRoutes(&Contents{Set: new(changeset.Set)})
	if err != nil {
		return nil, err
	}
	for i, old := range changes {
		isListed := func(listed changeset.Change) bool { return listed.Kind == old.Kind && listed.Name == old.Name }
		switch {
		case old.Kind == changeset.Key && keys != nil:
			var carried *keyring.Key
			_ = json.Unmarshal(old.Record, &carried) // a revocation has no record
			if next, differs, err := followKey(old.Name, carried, keys[old.Name], []changeset.Change{old}, time.Now()); err != nil {
				return nil, err
			} else if differs {
				changes[i] = next
			}
		case old.Kind == changeset.Key, old.Kind == changeset.TokenKind, old.Remove:
		case exists(f.Routes) && !slices.ContainsFunc(routes, isListed):
			changes[i].Remove, changes[i].Record = true, nil
			changes[i].Follow([]changeset.Change{old}, Member, time.Now())
		}
	}
	return changes, nil
}

// WithOperatorOf returns f with the means to continue a growth that an earlier release began, into the fleet of a keys
// directory. That fleet has a CA of its own, so the gateway gets a copy of its operator in place of a new identity.
func (f File) WithOperatorOf(keys scaffold.Keys, now time.Time) File {
	if exists(f.path(IdentityName)) {
		return f
	}
	if id, err := loadIdentity(keys, now); err == nil {
		id.unsaved = map[string][]byte{}
		id.unsaved["fleet.pem"], err = os.ReadFile(keys.FleetCert())
		if err == nil && id.addFiles("operator", id.operator) == nil {
			f.ofGrowth = id
		}
	}
	return f
}
