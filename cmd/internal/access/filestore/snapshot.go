package filestore

import (
	"context"
	"errors"
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// Snapshot implements [access.Store].
func (s *Store) Snapshot(context.Context) (*access.Snapshot, error) {
	keys, err := keysfile.Open(s.KeysFile)
	if err != nil {
		return nil, access.Invalid(err)
	}
	changes, err := routesfile.Load(s.RecordsFile)
	if err != nil {
		return nil, access.Invalid(err)
	}
	snapshot := access.NewSnapshot(keys)
	for i := range changes {
		snapshot.Add(&changes[i])
	}
	snapshot.Prepare = func(edits []access.Edit) (access.Commit, error) { return s.prepare(keys, edits) }
	return snapshot, nil
}

// prepare divides edits into three writes: the records that keys depend on, the keys, and the remaining records.
func (s *Store) prepare(file *keysfile.Version, edits []access.Edit) (access.Commit, error) {
	var before, after []changeset.Change
	keys := map[string]*keyring.Key{}
	for _, e := range edits {
		if e.Kind == changeset.Key {
			keys[e.Name] = nil
			if k, stays := e.Record.(keyring.Key); stays {
				keys[e.Name] = &k
			}
			continue
		}
		change, err := e.Change()
		if err != nil {
			return nil, err
		}
		if len(keys) == 0 {
			before = append(before, authored(change))
		} else {
			after = append(after, authored(change))
		}
	}
	saveKeys, err := s.prepareKeys(file, keys)
	if err != nil {
		return nil, access.Invalid(err)
	}
	return func(context.Context) (access.Receipt, error) {
		if err := routesfile.Put(s.RecordsFile, before); err != nil {
			return access.Receipt{}, err
		}
		if err := saveKeys(); err != nil {
			return access.Receipt{}, err
		}
		if err := routesfile.Put(s.RecordsFile, after); err != nil {
			return access.Receipt{}, err
		}
		return s.saved(s.RecordsFile, nil)
	}, nil
}

func (s *Store) prepareKeys(file *keysfile.Version, keys map[string]*keyring.Key) (save func() error, err error) {
	switch {
	case len(keys) == 0:
		return func() error { return nil }, nil
	case s.KeysFile == "":
		return nil, errors.New("the gateway runs without a keys file; set agent.auth there, or leave the keys out")
	case !isAbsent(s.KeysFile) && keysfile.ReadOnly(s.KeysFile):
		return nil, fmt.Errorf("%s cannot be replaced; make its directory writable, or leave the keys out", s.KeysFile)
	}
	write, err := file.Draft(keys)
	return func() error {
		if err := s.startPepper(); err != nil {
			return err
		}
		return write()
	}, err
}
