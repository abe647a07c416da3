package fleetstore

import (
	"context"
	"net/url"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/operator"
)

// member holds a fleet's changes.
type member interface {
	// fetch reads a path of its admin API.
	fetch(ctx context.Context, path string, out any) error
	// get lists changes, as the admin API does for such a query.
	get(ctx context.Context, query url.Values) (operator.Changes, error)
	coverage(ctx context.Context) (operator.Coverage, error)
	// submit signs and saves any number of changes, in order.
	submit(ctx context.Context, changes []changeset.Change) (operator.Coverage, error)
	// await waits until the gateways have applied what the member has accepted.
	await(ctx context.Context, accepted operator.Coverage) access.Receipt
}

func (s *Store) member() member {
	if s.Lone != nil {
		return s.Lone
	}
	return remote{s}
}

// remote is a member that is called through its admin API.
type remote struct{ store *Store }

func (r remote) fetch(ctx context.Context, path string, out any) error {
	return r.store.Client.Get(ctx, path, out)
}

func (r remote) get(ctx context.Context, query url.Values) (list operator.Changes, err error) {
	err = adminclient.RetryConflicts(ctx, conflictWait, func() error { return r.fetch(ctx, changesPath+"?"+query.Encode(), &list) })
	return list, err
}

func (r remote) coverage(ctx context.Context) (now operator.Coverage, err error) {
	err = r.fetch(ctx, coveragePath, &now)
	return now, err
}

func (r remote) submit(ctx context.Context, changes []changeset.Change) (operator.Coverage, error) {
	if len(changes) == 1 {
		return r.store.submit(ctx, changesPath, changes...)
	}
	return r.store.submitInParts(ctx, changesPath, changes)
}

func (r remote) await(ctx context.Context, accepted operator.Coverage) access.Receipt {
	return r.store.await(ctx, accepted).Receipt()
}
