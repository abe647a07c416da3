package fleetstore

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// CopyZoneFiles brings the fleet's copies of the rules in the director's files up to date, so that a director that lacks those
// files routes alike. It does not wait for the agents, which ignore them. noSigner is the reason why the store has no signer, if any.
func (s *Store) CopyZoneFiles(ctx context.Context, noSigner error) error {
	files, err := access.ZoneFiles(ctx, s)
	if err != nil || len(files.Rules)+len(files.Deleted) == 0 {
		return err
	}
	current := map[access.Ref][]changeset.Change{}
	var member string
	for _, kind := range changeset.ZoneKinds {
		var ofKind map[string][]changeset.Change
		if ofKind, member, err = s.list(ctx, kind); err != nil {
			return err
		}
		for versions := range maps.Values(ofKind) {
			current[versions[0].Ref()] = versions
		}
	}
	changes := copiesOf(&files, current, member, time.Now())
	if len(changes) == 0 {
		return nil
	}
	if noSigner != nil {
		return noSigner
	}
	_, err = s.submitInParts(ctx, changesPath, changes)
	return err
}

// copiesOf returns the changes that make the copies among current match a director's files. It leaves signed rules alone.
func copiesOf(files *adminapi.ZoneFiles, current map[access.Ref][]changeset.Change, member string, now time.Time) (changes []changeset.Change) {
	for _, rule := range append(files.Rules, files.Deleted...) {
		c := changeset.Change{Kind: rule.Kind, Name: rule.Name, Record: compact(rule.Record), Remove: rule.Record == nil, Copy: true}
		old := changeset.Change{Remove: true}
		if versions := current[c.Ref()]; len(versions) > 0 {
			old = versions[0]
		}
		if isSigned := !old.Remove && !old.Copy; isSigned || bytes.Equal(compact(old.Record), c.Record) {
			continue
		}
		c.Replace(current[c.Ref()], member, now, 0)
		changes = append(changes, c)
	}
	return changes
}

// compact undoes the indentation of the admin API.
func compact(record []byte) []byte {
	var out bytes.Buffer
	_ = json.Compact(&out, record) // it is valid or absent
	return out.Bytes()
}

// separateFiles takes the rules that the director has from its own files out of a snapshot's state.
func (s *Store) separateFiles(ctx context.Context, snapshot *access.Snapshot, held *versions) error {
	files, err := access.ZoneFiles(ctx, s)
	for _, rule := range files.Rules {
		ref := access.Ref{Kind: rule.Kind, Name: rule.Name}
		if c := held.prevailing(ref); c == nil || c.Remove || c.Copy {
			delete(snapshot.State, ref)
			snapshot.InFiles = append(snapshot.InFiles, ref)
		}
	}
	for _, rule := range files.Deleted { // a file must not bring it back
		delete(snapshot.State, access.Ref{Kind: rule.Kind, Name: rule.Name})
	}
	return err
}
