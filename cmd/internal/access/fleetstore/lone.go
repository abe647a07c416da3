package fleetstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// Lone is the only member of a fleet of one. It is reached through its file, so it need not be running.
type Lone struct {
	File changefile.File
	// Gateway is its admin API. The address is empty if none is known.
	Gateway adminclient.Options
	// Confirm puts the file into effect, and reports whether a gateway has confirmed that.
	Confirm func() (applied bool, err error)
	// HasPolicyFile is set if the gateway may have keys that only it can list.
	HasPolicyFile bool
	// Submitted holds the changes that it has accepted.
	Submitted []changeset.Change

	known *changefile.Contents
	added int // rises by one with each accepted change, and whenever another process has made any
}

func (l *Lone) fetch(ctx context.Context, path string, out any) error {
	// The gateway has no director, and its store must be usable while it is stalled.
	if l.Gateway.Address == "" || strings.HasPrefix(path, adminapi.ZonePath) {
		return access.ErrNoGateway
	}
	c, err := adminclient.New(l.Gateway)
	if err != nil {
		return err
	}
	return c.Get(ctx, path, out)
}

func (l *Lone) read() (err error) {
	if l.known == nil {
		l.known, err = l.File.Read()
		return access.Invalid(err)
	}
	latest, err := l.File.Refresh(l.known)
	if err == nil {
		l.notice(latest)
	}
	return access.Invalid(err)
}

func (l *Lone) notice(latest *changefile.Contents) {
	if !latest.Equal(l.known) {
		l.added++
	}
	l.known = latest
}

func (l *Lone) get(_ context.Context, query url.Values) (operator.Changes, error) {
	list, kind := operator.Changes{Member: changefile.Member}, query.Get("kind")
	if l.File.Dir == "" && kind != changeset.Key {
		return list, access.ErrOnlyKeys
	}
	if err := l.read(); err != nil {
		return list, err
	}
	if !query.Has("name") {
		list.Changes, _ = l.known.Set.Page(kind, 0, math.MaxInt)
	}
	for _, e := range l.known.Set.Current(kind, query.Get("name")) {
		list.Changes = append(list.Changes, e.Change)
	}
	return list, nil
}

func (l *Lone) coverage(context.Context) (operator.Coverage, error) {
	err := l.read()
	return operator.Coverage{Added: l.added}, err
}

func (l *Lone) submit(ctx context.Context, changes []changeset.Change) (operator.Coverage, error) {
	if now, err := l.coverage(ctx); err != nil || len(changes) == 0 {
		return now, err
	}
	before, after, err := l.File.Submit(l.known, changes, time.Now())
	if errors.Is(err, changeset.ErrConflict) {
		return operator.Coverage{}, &adminclient.StatusError{Status: http.StatusConflict, Message: err.Error()}
	} else if err != nil {
		return operator.Coverage{}, access.Invalid(err)
	}
	l.notice(before)
	l.known, l.added = after, l.added+len(changes)
	l.Submitted = append(l.Submitted, changes...)
	return operator.Coverage{Added: l.added, Unsaved: after.Pending}, nil
}

func (l *Lone) await(_ context.Context, accepted operator.Coverage) access.Receipt {
	r := access.Receipt{Pending: accepted.Unsaved}
	r.Applied, r.Unconfirmed = l.Confirm()
	if r.Pending {
		r.Warnings = []string{fmt.Sprintf("the disk is full, so %s is not updated yet; the change is recorded beside it, also across restarts, "+
			"and the next change or backup saves it", l.File.Path())}
	}
	return r
}

// noSuchKey returns the error for an ID that neither the changes nor the keys file has.
func (l *Lone) noSuchKey(id string, listed map[string]keyring.Key) error {
	ids := slices.Collect(maps.Keys(listed))
	changes, _ := l.known.Set.Page(changeset.Key, 0, math.MaxInt)
	for _, c := range changes {
		if !c.Remove {
			ids = append(ids, c.Name)
		}
	}
	slices.Sort(ids)
	if near := spelling.Nearest(id, ids); near != "" {
		return fmt.Errorf("the gateway has no key %q; did you mean %s?", id, near)
	}
	return fmt.Errorf("the gateway has no key %q; see rhumb keys list, or choose another target with sudo, --keys or --admin", id)
}
