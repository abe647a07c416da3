package fleetstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// deployedKeys returns the keys of KeysFile, or nil if the agents may have a file that this machine lacks.
func (s *Store) deployedKeys() (map[string]keyring.Key, error) {
	byID := map[string]keyring.Key{}
	keys, err := keysfile.Load(s.KeysFile)
	if errors.Is(err, fs.ErrNotExist) {
		if s.Lone != nil {
			return byID, nil
		}
		return nil, nil //nolint:nilnil // no file is no error
	}
	for _, k := range keys {
		byID[k.ID] = k
	}
	return byID, access.Invalid(err)
}

// Keys describes the keys that operators have changed or revoked, and those of KeysFile or else of the agents' own file.
func (s *Store) Keys(ctx context.Context, now time.Time) ([]keylist.Key, error) {
	all, _, err := s.list(ctx, changeset.Key)
	if err != nil {
		return nil, err
	}
	deployed, err := s.deployedKeys()
	if err != nil {
		return nil, err
	}
	infos := map[string]keylist.Key{}
	for _, info := range s.describeFile(ctx, deployed, now) {
		info.Source, info.LastUsed = "file", ""
		infos[info.ID] = info
	}
	for id, current := range all {
		var k keyring.Key
		info := keylist.Key{ID: id}
		switch {
		case current[0].Remove:
			info.State = "revoked"
		case current[0].ReadRecord(&k) != nil:
			info.State = "unreadable"
		default:
			k.ID = id // as agents do, whatever the record says
			info = keylist.Describe(&k, now)
		}
		info.Source = "operator " + current[0].By
		if !hasLapsed(&k, deployed) {
			infos[id] = info
		}
	}
	return slices.SortedFunc(maps.Values(infos), func(a, b keylist.Key) int { return cmp.Compare(a.ID, b.ID) }), nil
}

// describeFile lists the agents' keys, which include those of their policy file, and then those of this machine's keys file.
func (s *Store) describeFile(ctx context.Context, deployed map[string]keyring.Key, now time.Time) []keylist.Key {
	inEffect := s.keysInEffect(ctx)
	for _, warning := range inEffect.Warnings {
		if s.Warn != nil && deployed == nil {
			s.Warn(warning)
		}
	}
	infos := inEffect.Keys
	for _, k := range deployed {
		infos = append(infos, keylist.Describe(&k, now))
	}
	return infos
}

// keysInEffect returns the keys of an agent. The list has warnings only if no agent has answered.
func (s *Store) keysInEffect(ctx context.Context) (list keylist.List) {
	if s.Lone != nil && !s.Lone.HasPolicyFile { // all its keys are known here
		return list
	}
	if err := s.Fetch(ctx, access.KeysPath, &list); err != nil {
		list.Warnings = []string{err.Error()}
	}
	if list.Total > 0 {
		list.Warnings = nil // they concern the last use of the keys
	}
	for i, cause := range list.Warnings {
		list.Warnings[i] = "keys that are only in an agent's keys file may be missed: " + cause
	}
	return list
}

// FileBook implements [access.Store].
func (s *Store) FileBook(ctx context.Context) (budget.Book, error) {
	if s.Lone != nil && !s.Lone.HasPolicyFile {
		return budget.Book{}, nil
	}
	var list keylist.List
	if err := s.Fetch(ctx, noKeysPath, &list); err != nil {
		return budget.Book{}, fmt.Errorf("the teams and prices in the gateway's policy_file are not known: %w; start the gateway, or edit that file", err)
	}
	return list.FileBook(), nil
}

// noKeysPath serves a [keylist.List] without its keys, because no key has that ID.
const noKeysPath = access.KeysPath + "?key=-"

// mayHaveKey reports whether a gateway has a key, or cannot say.
func (s *Store) mayHaveKey(ctx context.Context, id string) bool {
	list := s.keysInEffect(ctx)
	return len(list.Warnings) > 0 || list.Total > len(list.Keys) || slices.ContainsFunc(list.Keys, func(k keylist.Key) bool { return k.ID == id })
}

// Mint uses no pepper, since operators need not have the agents'. The key then no longer depends on their keys file.
func (*Store) Mint(k keyring.Key) (string, keyring.Key, error) {
	k.Unpeppered, k.FromFile = true, false
	return keyring.Make(nil, k)
}

// AddKey implements [access.Store].
func (s *Store) AddKey(ctx context.Context, k keyring.Key) (access.Receipt, error) {
	return s.Change(ctx, changeset.Key, k.ID, func(current *changeset.Change) (any, error) {
		listed, err := keysfile.Find(s.KeysFile, k.ID)
		exists := listed != nil
		if current != nil {
			exists = !current.Remove
		}
		if exists {
			return nil, fmt.Errorf("%s already has a key %q; choose another ID, or revoke that key first", s.name(), k.ID)
		}
		return k, err
	})
}

// name is how messages refer to the store.
func (s *Store) name() string {
	if s.Lone != nil {
		return "the gateway"
	}
	return "the fleet"
}

var errNeedsGrace = errors.New("the previous secret must be sent first")

// UpdateKey implements [access.Store]. A key from the keys file still ends with its removal from that file, unless it
// gets a new token.
func (s *Store) UpdateKey(ctx context.Context, id string, update func(*keyring.Key) error) (access.Receipt, error) {
	var old, next keyring.Key
	decide := func(current *changeset.Change) (record any, err error) {
		old, err = s.currentKey(id, current)
		if err != nil {
			return nil, err
		}
		next = old
		if err := update(&next); err != nil {
			return nil, err
		}
		if next.Hash != old.Hash && !next.Previous.Until.IsZero() {
			return nil, errNeedsGrace
		}
		return next, nil
	}
	receipt, err := s.changeWithWeight(ctx, changeset.Key, id, decide, func() int64 { return keyring.Weight(&old, &next) })
	if errors.Is(err, errNeedsGrace) {
		return s.replaceWithGrace(ctx, id, &old, next)
	}
	return receipt, err
}

// replaceWithGrace sends the previous secret first, as a record of its own, which agents attach to the key
// when they get its new token.
func (s *Store) replaceWithGrace(ctx context.Context, id string, old *keyring.Key, next keyring.Key) (access.Receipt, error) {
	grace := keyring.Grace{Successor: next.Hash, Secret: next.Previous}
	if _, err := s.Change(ctx, changeset.Grace, id, func(*changeset.Change) (any, error) { return grace, nil }); err != nil {
		return access.Receipt{}, fmt.Errorf("the key is unchanged: %w", err)
	}
	weight := keyring.Weight(old, &next)
	next.Previous = keyring.Secret{}
	decide := func(latest *changeset.Change) (any, error) {
		if k, err := s.currentKey(id, latest); err != nil || k.Digest() != old.Digest() {
			return nil, errors.Join(err, errors.New("another operator has just changed the key; try again"))
		}
		return next, nil
	}
	return s.changeWithWeight(ctx, changeset.Key, id, decide, func() int64 { return weight })
}

func (s *Store) currentKey(id string, current *changeset.Change) (keyring.Key, error) {
	deployed, err := s.deployedKeys()
	if err != nil {
		return keyring.Key{}, err
	}
	if _, inFile := deployed[id]; s.Lone != nil && current == nil && !inFile {
		if s.Lone.HasPolicyFile {
			return keyring.Key{}, fmt.Errorf("the key %q is unknown, or only in policy_file; edit that file, or run rhumb keys revoke", id)
		}
		return keyring.Key{}, s.Lone.noSuchKey(id, deployed)
	}
	return prevailingKey(id, current, deployed)
}

// prevailingKey returns a key as agents have it, in the form from which to make its next change.
func prevailingKey(id string, current *changeset.Change, deployed map[string]keyring.Key) (k keyring.Key, err error) {
	if current != nil && current.Remove {
		return k, fmt.Errorf("%s revoked the key %q at %s; create a new one", current.By, id, current.At.Format(time.RFC3339))
	}
	if current != nil {
		if err := current.ReadRecord(&k); err != nil || !hasLapsed(&k, deployed) {
			return k, err
		}
	}
	k, inFile := deployed[id]
	if !inFile {
		return k, fmt.Errorf("the fleet has no key %q that this machine can change; see rhumb keys list. "+
			"If its source there is file, first run rhumb keys import FILE where the agents' keys file is, or revoke the key", id)
	}
	k.FromFile = true
	return k, nil
}

// hasLapsed reports whether k amends a key that has left the deployed keys file, if this machine has that file.
func hasLapsed(k *keyring.Key, deployed map[string]keyring.Key) bool {
	return k.FromFile && deployed != nil && deployed[k.ID].Hash != k.Hash
}

// RemoveKey revokes any ID in a fleet of several, since only the agents know the keys in their files. It then fails if none had
// that key.
func (s *Store) RemoveKey(ctx context.Context, id string) (access.Receipt, error) {
	before, err := s.Coverage(ctx)
	if err != nil {
		return access.Receipt{}, err
	}
	isNew := false
	receipt, err := s.Change(ctx, changeset.Key, id, func(current *changeset.Change) (any, error) {
		isNew = current == nil
		if isNew && s.Lone != nil {
			deployed, err := s.deployedKeys() // a damaged file must not fail a revocation
			if _, inFile := deployed[id]; err == nil && !inFile && !s.mayHaveKey(ctx, id) {
				return nil, s.Lone.noSuchKey(id, deployed)
			}
		}
		_, err := (&keyring.Key{ID: id, Hash: [keyring.HashSize]byte{1}}).Validate()
		return nil, err
	})
	if err != nil || !isNew || s.Lone != nil {
		return receipt, err
	}
	if receipt.Delivery.KeysUnchanged(before) {
		return receipt, access.Invalid(fmt.Errorf("no agent had a key %q, so no client is affected, although that ID stays revoked; see rhumb keys list", id))
	}
	deployed, _ := s.deployedKeys() // a damaged file must not fail a revocation
	if _, inFile := deployed[id]; !inFile && !receipt.Delivery.Complete {
		receipt.Warnings = append(receipt.Warnings, fmt.Sprintf("no key %q is known here; check the ID, unless it is in the agents' keys file", id))
	}
	return receipt, nil
}

// Import adds the keys of a file whose IDs the fleet neither has nor has revoked, and returns their number.
func (s *Store) Import(ctx context.Context, keys []keyring.Key) (int, access.Receipt, error) {
	known, member, err := s.list(ctx, changeset.Key)
	if err != nil {
		return 0, access.Receipt{}, err
	}
	var marks access.Records
	if slices.ContainsFunc(keys, func(k keyring.Key) bool { return k.Imported }) {
		if marks, err = s.Records(ctx, changeset.TokenKind); err != nil {
			return 0, access.Receipt{}, err
		}
	}
	var changes []changeset.Change
	count := 0
	for _, k := range keys {
		current := known[k.ID]
		_, isMarked := marks[keysfile.MarkOfToken(k.Hash)]
		if isMarked && current == nil { // another key has or had the token
			continue
		}
		if current != nil {
			var amended keyring.Key
			if current[0].Remove || current[0].ReadRecord(&amended) != nil || !amended.FromFile {
				continue
			}
			amended.FromFile = false
			if amended.Hash == k.Hash {
				k = amended
			}
		}
		change := changeset.Change{Kind: changeset.Key, Name: k.ID}
		if err := change.SetRecord(k); err != nil {
			return 0, access.Receipt{}, err
		}
		change.Replace(current, member, time.Now(), 0)
		changes = append(changes, change)
		count++
		if k.Imported && !isMarked {
			changes = append(changes, markToken(&k, member, time.Now()))
		}
	}
	receipt, err := s.submitAll(ctx, changes)
	return count, receipt, err
}
