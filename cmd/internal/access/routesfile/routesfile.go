// Package routesfile stores what rhumb routes, teams and prices have set for a gateway outside any fleet. The file is a
// JSON list of changes like a fleet's, without signatures.
package routesfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

const maxSize = 4 << 20

// Load returns the file's changes. A file that does not exist has none.
func Load(path string) (all []changeset.Change, err error) {
	text, err := userfile.Read(path, maxSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the routes, teams and prices in %s: %w; correct the file, or move it away and run rhumb restore", path, err)
	}
	return all, nil
}

// Apply adds the file's teams and prices to o, and puts its routes in the place of the configured ones or after them.
func Apply(path string, o *agent.Options) error {
	all, err := Load(path)
	o.Routes = slices.Clone(o.Routes)
	for _, c := range all {
		if err := apply(&c, o); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return err
}

func apply(c *changeset.Change, o *agent.Options) error {
	if budget.Holds(c.Kind) {
		return o.Book.Set(c.Kind, c.Name, c.ReadRecord)
	}
	var r names.Route
	if err := c.ReadRecord(&r); err != nil {
		return err
	}
	o.Routes = names.Override(o.Routes, r)
	return nil
}

// Update atomically replaces the change of the given kind and name, or nil, by the one that next returns. Concurrent calls are
// serialized.
func Update(path, kind, name string, next func(current *changeset.Change) (changeset.Change, error)) error {
	return edit(path, func(all []changeset.Change) ([]changeset.Change, error) {
		var current *changeset.Change
		if i := slices.IndexFunc(all, isNamed(kind, name)); i >= 0 {
			current = &all[i]
		}
		change, err := next(current)
		change.Kind, change.Name = kind, name
		return []changeset.Change{change}, err
	})
}

// Put atomically makes any number of changes.
func Put(path string, changes []changeset.Change) error {
	if len(changes) == 0 {
		return nil
	}
	return edit(path, func([]changeset.Change) ([]changeset.Change, error) { return changes, nil })
}

func isNamed(kind, name string) func(changeset.Change) bool {
	return func(c changeset.Change) bool { return c.Kind == kind && c.Name == name }
}

func edit(path string, decide func(all []changeset.Change) ([]changeset.Change, error)) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	unlock, err := atomicfile.LockDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer unlock()
	all, err := Load(path)
	if err != nil {
		return err
	}
	changes, err := decide(all)
	if err != nil {
		return err
	}
	for _, change := range changes {
		if all = slices.DeleteFunc(all, isNamed(change.Kind, change.Name)); !change.Remove {
			all = append(all, change)
		}
	}
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if len(text) >= maxSize {
		return fmt.Errorf("%s would exceed %d MiB; remove some routes, teams or prices", path, maxSize>>20)
	}
	return atomicfile.Write(path, append(text, '\n'))
}
