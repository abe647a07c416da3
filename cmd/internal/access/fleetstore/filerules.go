package fleetstore

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// CopyFileRules brings the fleet's copies of the rules in the files of the director and of the agents up to date, so that they outlast
// those files. It does not wait for the agents, which ignore them. noSigner is the reason why the store has no signer, if any.
func (s *Store) CopyFileRules(ctx context.Context, noSigner error) error {
	rules, err := s.fileRules(ctx)
	if err != nil {
		return err
	}
	current := map[string]map[string][]changeset.Change{}
	var member string
	for _, rule := range rules {
		if current[rule.Kind] == nil {
			if current[rule.Kind], member, err = s.list(ctx, rule.Kind); err != nil {
				return err
			}
		}
	}
	changes := copiesOf(rules, current, member, time.Now())
	if len(changes) == 0 {
		return nil
	}
	if noSigner != nil {
		return noSigner
	}
	_, err = s.submitInParts(ctx, changesPath, changes)
	return err
}

// fileRules returns the rules in the members' files. Those that the files no longer have lack a record.
func (s *Store) fileRules(ctx context.Context) ([]adminapi.Rule, error) {
	files, err := access.ZoneFiles(ctx, s)
	if err != nil {
		return nil, err
	}
	var list keylist.List
	if err := s.Fetch(ctx, noKeysPath, &list); err != nil {
		return nil, err
	}
	rules := slices.Concat(files.Rules, files.Deleted)
	for region, own := range list.RegionRules {
		var c changeset.Change
		if len(own.Routes)+len(own.OnlyModels) > 0 {
			if err := c.SetRecord(own); err != nil {
				return nil, err
			}
		}
		rules = append(rules, adminapi.Rule{Kind: changeset.RegionRules, Name: string(region), Record: c.Record})
	}
	return rules, nil
}

// copiesOf returns the changes that make the copies among current, by kind and name, match the rules. It leaves signed rules alone.
func copiesOf(rules []adminapi.Rule, current map[string]map[string][]changeset.Change, member string, now time.Time) (changes []changeset.Change) {
	for _, rule := range rules {
		c := changeset.Change{Kind: rule.Kind, Name: rule.Name, Record: compact(rule.Record), Remove: rule.Record == nil, Copy: true}
		old := changeset.Change{Remove: true}
		if versions := current[c.Kind][c.Name]; len(versions) > 0 {
			old = versions[0]
		}
		if isSigned := !old.Remove && !old.Copy; isSigned || bytes.Equal(compact(old.Record), c.Record) {
			continue
		}
		c.Replace(current[c.Kind][c.Name], member, now, 0)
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
