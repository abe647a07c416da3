// Package access holds the operations by which operators control access to gateways. Each is written once,
// over a [Store], and returns its results and warnings as values.
package access

import (
	"context"
	"errors"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// Store keeps keys and other records as a fleet's signed changes. A method that returns
// a [Receipt] without an error has saved its change.
type Store interface {
	// Keys describes all keys.
	Keys(ctx context.Context, now time.Time) ([]keylist.Key, error)
	// Mint returns a new token, and k with its hash in the form that this store keeps.
	Mint(k keyring.Key) (token string, minted keyring.Key, err error)
	// AddKey fails if the ID is in use.
	AddKey(ctx context.Context, k keyring.Key) (Receipt, error)
	// UpdateKey may call update again, with a newer version of the key.
	UpdateKey(ctx context.Context, id string, update func(*keyring.Key) error) (Receipt, error)
	RemoveKey(ctx context.Context, id string) (Receipt, error)

	// Records returns the prevailing change of each record of a kind other than keys, by name. It omits removed ones.
	Records(ctx context.Context, kind string) (Records, error)
	Change(ctx context.Context, kind, name string, decide Decision) (Receipt, error)
	// FileBook returns the teams and prices in the gateways' policy file. It fails if they may have such a file, and no member can be asked.
	FileBook(ctx context.Context) (budget.Book, error)

	// Snapshot reads all records, for changing many at once.
	Snapshot(ctx context.Context) (*Snapshot, error)

	// Fetch reads a path of the admin API, or returns [ErrNoGateway].
	Fetch(ctx context.Context, path string, out any) error
}

// KeysPath is where the admin API lists the keys in effect.
const KeysPath = "/api/v1/keys"

// ErrNoGateway means that no running gateway is known to read a store.
var ErrNoGateway = errors.New("no gateway can be asked")

// ErrOnlyKeys means that a store is a keys file alone, so that the other records of its gateways are not known.
var ErrOnlyKeys = errors.New("only the keys file is known")

// Receipt tells where a saved change is in effect.
type Receipt struct {
	// Delivery is nil for a lone gateway.
	Delivery *Delivery
	// Pending is true if a lone gateway's file lacks the change, because its disk is full.
	Pending bool
	// Applied is true if a gateway outside any fleet has confirmed the change.
	Applied bool
	// Unconfirmed is set if a gateway should have applied the change by now, and has not.
	Unconfirmed error
	// Uncontested is set by a [Commit] if the store has certainly had no other change since the snapshot.
	Uncontested bool
	// Notes explain the effect of the change.
	Notes, Warnings []string
}

// InputError is a failure that the operator's input or files have caused. Nothing has changed.
type InputError struct{ error }

// Unwrap returns the cause.
func (e InputError) Unwrap() error { return e.error }

// Invalid returns err as an [InputError], or nil if it is nil.
func Invalid(err error) error {
	if err == nil {
		return nil
	}
	return InputError{err}
}

// Records holds changes of one kind by name.
type Records map[string]changeset.Change

// Decision gets the prevailing change of a record, or nil if there is none, and returns the new record, or nil to remove
// it. It is called again if another operator was faster.
type Decision func(current *changeset.Change) (record any, err error)

func remove(*changeset.Change) (any, error) { return nil, nil } //nolint:nilnil // see Decision

// Next returns the change that follows current, without its author and version.
func (decide Decision) Next(kind, name string, current *changeset.Change) (changeset.Change, error) {
	record, err := decide(current)
	if err != nil {
		return changeset.Change{}, Invalid(err)
	}
	return Edit{Ref: Ref{Kind: kind, Name: name}, Record: record, Held: HeldAfter(current, record)}.Change()
}
