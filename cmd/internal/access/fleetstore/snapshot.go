package fleetstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// versions holds the changes that later ones must follow.
type versions struct {
	current map[access.Ref][]changeset.Change
	member  string
	// read is when the reading began. Versions count time, so a member
	// refuses a change of this date if a later command has overtaken it.
	read time.Time
	// added is the member's count of changes at that time.
	added int
}

// Snapshot implements [access.Store].
func (s *Store) Snapshot(ctx context.Context) (*access.Snapshot, error) {
	file, err := keysfile.Open(s.KeysFile)
	if err != nil {
		return nil, access.Invalid(err)
	}
	deployed, err := s.deployedKeys()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	coverage, err := s.Coverage(ctx)
	if err != nil {
		return nil, err
	}
	all, member, err := s.All(ctx)
	if err != nil {
		return nil, err
	}
	snapshot := access.NewSnapshot(file)
	held := versions{map[access.Ref][]changeset.Change{}, member, began, coverage.Added}
	for _, current := range all {
		ref := access.Ref{Kind: current[0].Kind, Name: current[0].Name}
		held.current[ref] = current
		snapshot.Add(&current[0])
		if ref.Kind == changeset.TokenKind {
			snapshot.Used[ref.Name] = true
		}
		if k, isKey := snapshot.State[ref].(keyring.Key); isKey && hasLapsed(&k, deployed) {
			delete(snapshot.State, ref)
			snapshot.Used[keysfile.MarkOfID(k.ID)] = true
		}
	}
	for id := range deployed {
		if k, err := prevailingKey(id, held.prevailing(access.KeyRef(id)), deployed); err == nil {
			k.ID = id
			snapshot.State[access.KeyRef(id)] = k
		}
	}
	s.addAgentsKeys(ctx, snapshot, &held)
	if err := s.separateFiles(ctx, snapshot, &held); err != nil {
		return nil, err
	}
	snapshot.Prepare = func(edits []access.Edit) (access.Commit, error) { return s.prepare(&held, snapshot.State, edits) }
	return snapshot, nil
}

func (v *versions) prevailing(ref access.Ref) *changeset.Change {
	if current := v.current[ref]; len(current) > 0 {
		return &current[0]
	}
	return nil
}

// addAgentsKeys adds the keys that only agents have.
func (s *Store) addAgentsKeys(ctx context.Context, snapshot *access.Snapshot, held *versions) {
	inEffect := s.keysInEffect(ctx)
	snapshot.Warnings = append(snapshot.Warnings, inEffect.Warnings...)
	for _, k := range inEffect.Keys {
		if ref := access.KeyRef(k.ID); snapshot.State[ref] == nil && held.current[ref] == nil {
			snapshot.State[ref] = k.Settings()
		}
	}
	known := 0
	for ref := range snapshot.State {
		if ref.Kind == changeset.Key {
			known++
		}
	}
	switch isCut := inEffect.Total > len(inEffect.Keys); {
	case len(inEffect.Warnings) > 0 && s.lacksKeysFile():
		snapshot.Partial = errors.New("no agent has listed its keys; run this again when one responds")
	case isCut && inEffect.Total > known:
		snapshot.Partial = fmt.Errorf("the agents have %d keys, of which only %d are known here; run rhumb keys import FILE with their keys file", inEffect.Total, known)
	}
}

func (s *Store) lacksKeysFile() bool {
	_, err := os.Stat(s.KeysFile)
	return err != nil
}

// weightOf returns the weight of an edit against concurrent changes.
func weightOf(e access.Edit, state access.State) int64 {
	before, existed := state[e.Ref].(keyring.Key)
	after, stays := e.Record.(keyring.Key)
	if !existed || !stays {
		return 0
	}
	return keyring.Weight(&before, &after)
}

func (s *Store) prepare(held *versions, state access.State, edits []access.Edit) (access.Commit, error) {
	var changes []changeset.Change
	for _, e := range edits {
		change, err := e.Change()
		if err != nil {
			return nil, err
		}
		change.Replace(held.current[e.Ref], held.member, held.read, weightOf(e, state))
		changes = append(changes, change)
		if k, isKey := e.Record.(keyring.Key); isKey && k.Imported {
			if mark := markToken(&k, held.member, held.read); held.current[access.Ref{Kind: mark.Kind, Name: mark.Name}] == nil {
				changes = append(changes, mark)
			}
		}
	}
	if err := held.checkRoom(changes); err != nil {
		return nil, access.Invalid(err)
	}
	for _, c := range changes {
		if s.Signer == nil { // a dry run, or a lone gateway's own operator
			break
		}
		if err := changeset.CheckScope(s.Signer.Cert, c.Kind); err != nil {
			return nil, access.Invalid(err)
		}
	}
	_, err := changeset.Unsigned(changes...)
	return func(ctx context.Context) (access.Receipt, error) {
		receipt, err := s.submitAll(ctx, changes)
		if err != nil {
			return access.Receipt{}, err
		}
		latest, err := s.Coverage(ctx)
		receipt.Uncontested = err == nil && latest.Added == held.added+len(changes)
		return receipt, nil
	}, access.Invalid(err)
}

// markToken returns the change that must directly follow the first one of an imported key.
func markToken(k *keyring.Key, member string, now time.Time) changeset.Change {
	mark := changeset.Change{Kind: changeset.TokenKind, Name: keysfile.MarkOfToken(k.Hash), Record: []byte("{}")}
	mark.Follow(nil, member, now)
	return mark
}

// checkRoom returns an error if members would refuse the last of the changes for their number.
func (v *versions) checkRoom(changes []changeset.Change) error {
	countRoute := func(c *changeset.Change) int {
		if c == nil || c.Kind != changeset.Route || c.Remove {
			return 0
		}
		return 1
	}
	var routes, newRoutes, newRecords int
	for _, current := range v.current {
		routes += countRoute(&current[0])
	}
	for _, c := range changes {
		old := v.prevailing(access.Ref{Kind: c.Kind, Name: c.Name})
		newRoutes += countRoute(&c) - countRoute(old)
		if old == nil && !c.Remove {
			newRecords++
		}
	}
	switch records := len(v.current) + newRecords; {
	case newRoutes > 0 && routes+newRoutes > changeset.MaxRoutes:
		return fmt.Errorf("the fleet would have %d routes, and can have %d; remove some", routes+newRoutes, changeset.MaxRoutes)
	case newRecords > 0 && records > changeset.MaxRecords:
		return fmt.Errorf("the fleet would have %d records, with removed ones and two for each imported key, and can have %d; add fewer keys",
			records, changeset.MaxRecords)
	}
	return nil
}
