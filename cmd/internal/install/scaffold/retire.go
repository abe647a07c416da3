package scaffold

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// retiredDir is the directory in KeysDir to which the files of retired members are moved.
const retiredDir = "retired"

// A Retirement removes one model, region or director from a fleet's description, with what refers to it. It reports
// whether the description had it.
type Retirement func(*Spec) (found bool, err error)

// RetireModel returns the retirement of a model.
func RetireModel(name string) Retirement {
	return func(s *Spec) (bool, error) {
		for i := range s.Regions {
			r := &s.Regions[i]
			if slices.Equal(r.Models, []string{name}) { // an empty list would mean all models
				return true, fmt.Errorf("region %s has no other model; give it one with rhumb init, or retire it first", r.Name)
			}
			r.Models = slices.DeleteFunc(r.Models, func(m string) bool { return m == name })
		}
		return remove(&s.Models, name), nil
	}
}

// RetireRegion returns the retirement of a region. A director that runs with it stays at its address.
func RetireRegion(name string) Retirement {
	return func(s *Spec) (bool, error) {
		if d := s.directorIn(name); d != nil {
			d.Region = ""
		}
		return remove(&s.Regions, name), nil
	}
}

// RetireDirector returns the retirement of a director.
func RetireDirector(name string) Retirement {
	return func(s *Spec) (bool, error) {
		s.Serial++
		return remove(&s.Directors, name), nil
	}
}

// Check reports whether the fleet in dir has what r removes, and fails if the rest would be invalid. It writes nothing.
func (r Retirement) Check(dir string) (found bool, err error) {
	_, found, err = r.edit(dir)
	return found, err
}

func (r Retirement) edit(dir string) (s state, found bool, err error) {
	if s, err = loadState(dir); err != nil {
		return s, false, err
	}
	if found, err = r(&s.Spec); found && err == nil {
		err = s.validate()
	}
	if err != nil {
		err = fmt.Errorf("cannot remove it from %s: %w", filepath.Join(dir, StateFile), err)
	}
	return s, found, err
}

// Apply changes the description in dir and renders the other files, as [Run] does.
func (r Retirement) Apply(dir string, now time.Time) (*Result, error) {
	s, found, err := r.edit(dir)
	if err != nil {
		return nil, err
	}
	if found {
		data, err := json.MarshalIndent(s, "", "  ")
		if err != nil {
			return nil, err
		}
		if err := writeFile(filepath.Join(dir, StateFile), append(data, '\n')); err != nil {
			return nil, err
		}
	}
	return Run(dir, Change{}, now)
}

// Archive moves a revoked member's certificates and key out of a keys directory, so that renewals pass over the member
// and a new one of the same name gets its own.
func Archive(keys, name string, now time.Time) error {
	to := filepath.Join(keys, retiredDir, name+"-"+now.UTC().Format("20060102T150405Z"))
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	for _, file := range []string{name + ".pem", name + ".key", filepath.Join(joinedDir, name)} {
		if err := os.Rename(filepath.Join(keys, file), filepath.Join(to, filepath.Base(file))); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}
