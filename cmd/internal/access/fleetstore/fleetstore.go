// Package fleetstore reads and writes a fleet's signed changes through one member: by its admin API, or by its
// file if it is a lone gateway.
package fleetstore

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
)

const (
	changesPath  = "/api/v1/changes"
	restorePath  = "/api/v1/changes/restore"
	coveragePath = "/api/v1/coverage"

	// conflictWait is how long a command retries while a member is starting, or while other operators change the same record.
	conflictWait = 10 * time.Second
	// maxSubmission is the size in bytes of the changes in one request. With signatures and in base64, they stay below the
	// admin API's limit.
	maxSubmission = 32 << 10
)

// Store is a fleet as one member knows it.
type Store struct {
	// Lone, if set, takes the place of Client, Signer, Wait and Keep.
	Lone   *Lone
	Client *adminclient.Client
	// Signer is the operator or job. Reading needs none.
	Signer *fleet.Identity
	// Wait is how long a change waits for the agents.
	Wait time.Duration
	// KeysFile is where this machine may have a copy of the agents' keys file. Agents do not publish the hashes in theirs.
	KeysFile string
	// Keep, if set, gets the changes that the fleet has accepted, except restored ones.
	Keep func([]changeset.Change)
	// Warn, if set, is told why a list of keys may be incomplete.
	Warn func(string)
}

// Fetch reads a path of the member's admin API.
func (s *Store) Fetch(ctx context.Context, path string, out any) error {
	return s.member().fetch(ctx, path, out)
}

// Coverage returns which changes each agent has applied.
func (s *Store) Coverage(ctx context.Context) (operator.Coverage, error) {
	return s.member().coverage(ctx)
}

// AwaitMember waits while the member is starting, and has not met the fleet yet.
func (s *Store) AwaitMember(ctx context.Context) error {
	_, err := s.member().get(ctx, url.Values{"kind": {changeset.Route}, "name": {"-"}})
	return err
}

// Records implements [access.Store].
func (s *Store) Records(ctx context.Context, kind string) (access.Records, error) {
	all, _, err := s.list(ctx, kind)
	records := access.Records{}
	for name, current := range all {
		if !current[0].Remove {
			records[name] = current[0]
		}
	}
	return records, err
}

// list returns the current changes of each record of a kind, the one in force first, and
// the name of the member that holds them.
func (s *Store) list(ctx context.Context, kind string) (all map[string][]changeset.Change, member string, err error) {
	all = map[string][]changeset.Change{}
	for page := 0; ; {
		list, err := s.member().get(ctx, url.Values{"kind": {kind}, "page": {strconv.Itoa(page)}})
		if err != nil {
			return nil, "", err
		}
		for _, change := range list.Changes {
			all[change.Name] = append(all[change.Name], change)
		}
		if list.Next <= page {
			for _, current := range all {
				merge(current)
			}
			return all, list.Member, nil
		}
		page = list.Next
	}
}

// merge puts the change in force in the place of the prevailing one.
func merge(current []changeset.Change) { current[0] = current[0].Merged(current[1:]) }

// All returns the current changes of each record of any kind, and the name of the member that holds them.
func (s *Store) All(ctx context.Context) (all [][]changeset.Change, member string, err error) {
	for _, kind := range changeset.Kinds {
		ofKind, from, err := s.list(ctx, kind)
		if isUnknownKind := adminclient.HasStatus(err, http.StatusBadRequest); isUnknownKind { // a member before its upgrade
			continue
		}
		if err != nil {
			return nil, "", err
		}
		all, member = slices.AppendSeq(all, maps.Values(ofKind)), from
	}
	return all, member, nil
}

// Change replaces one record and waits for the agents.
func (s *Store) Change(ctx context.Context, kind, name string, decide access.Decision) (access.Receipt, error) {
	return s.changeWithWeight(ctx, kind, name, decide, func() int64 { return 0 })
}

// changeWithWeight calls weigh after each call of decide; see [keyring.Weight].
func (s *Store) changeWithWeight(ctx context.Context, kind, name string, decide access.Decision, weigh func() int64) (access.Receipt, error) {
	var accepted operator.Coverage
	err := adminclient.RetryConflicts(ctx, conflictWait, func() error {
		list, err := s.member().get(ctx, url.Values{"kind": {kind}, "name": {name}})
		if err != nil {
			return err
		}
		var current *changeset.Change
		if len(list.Changes) > 0 {
			merge(list.Changes)
			current = &list.Changes[0]
		}
		next, err := decide.Next(kind, name, current)
		if err != nil {
			return err
		}
		next.Replace(list.Changes, list.Member, time.Now(), weigh())
		accepted, err = s.member().submit(ctx, []changeset.Change{next})
		return err
	})
	if err != nil {
		return access.Receipt{}, err
	}
	return s.member().await(ctx, accepted), nil
}

// Resign signs all current changes again, and returns their number.
func (s *Store) Resign(ctx context.Context) (int, *access.Delivery, error) {
	all, member, err := s.All(ctx)
	if err != nil {
		return 0, nil, err
	}
	changes := make([]changeset.Change, len(all))
	for i, current := range all {
		changes[i] = current[0]
		changes[i].Replace(current, member, time.Now(), 0)
	}
	receipt, err := s.submitAll(ctx, changes)
	return len(changes), receipt.Delivery, err
}

// Restore merges changes that keep their old versions into the fleet's, and waits for the agents. It also ends the
// member's wait for the fleet's changes.
func (s *Store) Restore(ctx context.Context, changes []changeset.Change) (*access.Delivery, error) {
	if _, err := s.submitInParts(ctx, restorePath, changes); err != nil {
		return nil, err
	}
	accepted, err := s.submit(ctx, restorePath+"?last=true")
	if err != nil {
		return nil, err
	}
	return s.await(ctx, accepted), nil
}

// Merge is like [Store.Restore] for changes that need not be all, so the member goes on waiting for any others.
func (s *Store) Merge(ctx context.Context, changes []changeset.Change) (*access.Delivery, error) {
	accepted, err := s.submitInParts(ctx, restorePath, changes)
	if err != nil {
		return nil, err
	}
	return s.await(ctx, accepted), nil
}

func (s *Store) submit(ctx context.Context, path string, changes ...changeset.Change) (accepted operator.Coverage, err error) {
	batch, err := changeset.Sign(s.Signer, changes...)
	if err != nil {
		return accepted, access.Invalid(err)
	}
	return s.post(ctx, path, part{changes, batch})
}

// part is the changes of one request, which a member accepts all or none of.
type part struct {
	changes []changeset.Change
	signed  changeset.Batch
}

func (s *Store) post(ctx context.Context, path string, p part) (accepted operator.Coverage, err error) {
	err = s.Client.Post(ctx, path, p.signed, &accepted)
	if err == nil && path == changesPath && s.Keep != nil {
		s.Keep(p.changes)
	}
	return accepted, err
}

// submitAll submits any number of changes, and waits for the agents.
func (s *Store) submitAll(ctx context.Context, changes []changeset.Change) (access.Receipt, error) {
	accepted, err := s.member().submit(ctx, changes)
	if err != nil {
		return access.Receipt{}, err
	}
	return s.member().await(ctx, accepted), nil
}

func (s *Store) submitInParts(ctx context.Context, path string, changes []changeset.Change) (operator.Coverage, error) {
	parts, err := signInParts(s.Signer, changes)
	if err != nil {
		return operator.Coverage{}, err
	}
	return s.submitParts(ctx, path, parts)
}

// signInParts finds any invalid change before the first is sent.
func signInParts(signer *fleet.Identity, changes []changeset.Change) (parts []part, err error) {
	for len(changes) > 0 {
		p := part{changes: changes[:fitting(changes)]}
		if p.signed, err = changeset.Sign(signer, p.changes...); err != nil {
			return nil, access.Invalid(err)
		}
		parts = append(parts, p)
		changes = changes[len(p.changes):]
	}
	return parts, nil
}

func (s *Store) submitParts(ctx context.Context, path string, parts []part) (operator.Coverage, error) {
	accepted, err := s.Coverage(ctx)
	if err != nil {
		return accepted, err
	}
	done, total := 0, 0
	for _, p := range parts {
		total += len(p.changes)
	}
	for _, p := range parts {
		if accepted, err = s.post(ctx, path, p); err != nil {
			return accepted, fmt.Errorf("after %d of %d changes: %w", done, total, err)
		}
		done += len(p.changes)
	}
	return accepted, nil
}

// fitting returns how many of the first changes go into one request, which is at least one. A token's mark stays with its key.
func fitting(changes []changeset.Change) int {
	const signature = 160 // with the operator's name
	size := 0
	for i := range changes {
		marksPrevious := i > 0 && changes[i].Kind == changeset.TokenKind && changes[i-1].Kind == changeset.Key
		text, _ := json.Marshal(&changes[i]) // signing reports an error
		if size += len(text) + signature; size > maxSubmission && i > 0 && !marksPrevious {
			return i
		}
	}
	return len(changes)
}

func (s *Store) await(ctx context.Context, accepted operator.Coverage) *access.Delivery {
	d := access.NewDelivery(accepted)
	d.Await(ctx, s.Wait, s.Coverage)
	return d
}
