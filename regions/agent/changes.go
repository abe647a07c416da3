package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// fleetAccess holds the keys, routes, teams and prices that operators have changed through the fleet. They take precedence
// over the configured ones.
type fleetAccess struct {
	applied *changeset.Set
	// keys has nil for a key that is refused even if the keys file lists it: a revoked one, or one with a setting that this
	// release cannot enforce.
	keys     map[string]*keyring.Key
	graces   map[string]keyring.Grace
	routes   map[core.ModelName]names.Route
	offered  map[core.ModelName]bool
	book     budget.Book        // replaced rather than changed, because the gateway reads it
	unusable map[[2]string]bool // by kind and name
}

func newFleetAccess() *fleetAccess {
	return &fleetAccess{
		applied: new(changeset.Set), keys: map[string]*keyring.Key{}, graces: map[string]keyring.Grace{},
		routes: map[core.ModelName]names.Route{}, offered: map[core.ModelName]bool{}, unusable: map[[2]string]bool{},
	}
}

// advance applies a newer set, and returns the keys that it has changed.
func (f *fleetAccess) advance(set *changeset.Set, log *slog.Logger) (changed map[string]*keyring.Key) {
	changed = map[string]*keyring.Key{}
	var firstErr error
	var graced []string
	f.book = f.book.Clone()
	for current := range set.Since(f.applied) {
		c := new(set.InForce(current[0].Kind, current[0].Name))
		var err error
		switch c.Kind {
		case changeset.Key:
			changed[c.Name], err = keyOf(c)
		case changeset.Grace:
			var grace keyring.Grace
			if !c.Remove {
				err = c.ReadRecord(&grace)
			}
			f.graces[c.Name], graced = grace, append(graced, c.Name)
		case changeset.Route:
			err = f.applyRoute(c)
		case changeset.Model:
			if f.offered[core.ModelName(c.Name)] = true; c.Remove {
				delete(f.offered, core.ModelName(c.Name))
			}
		case budget.TeamKind, budget.PriceKind, budget.CorrectionKind:
			err = f.applyToBook(c)
		}
		if name := [2]string{c.Kind, c.Name}; err != nil {
			f.unusable[name], firstErr = true, cmp.Or(firstErr, err)
		} else {
			delete(f.unusable, name)
		}
	}
	if firstErr != nil {
		log.Warn("failed to apply a change; such a key is refused, such a team or price is unknown, and such a route stays as it was", "error", firstErr, "unusable", len(f.unusable))
	}
	maps.Copy(f.keys, changed)
	for _, id := range slices.AppendSeq(graced, maps.Keys(changed)) {
		if grace, has := f.graces[id]; has && f.keys[id] != nil {
			f.keys[id] = withGrace(*f.keys[id], grace)
			changed[id] = f.keys[id]
		}
	}
	f.applied = set
	return changed
}

// withGrace returns k with the previous secret that a rotation to its present one has left, if any.
func withGrace(k keyring.Key, grace keyring.Grace) *keyring.Key {
	if k.Previous = (keyring.Secret{}); grace.Successor == k.Hash {
		k.Previous = grace.Secret
	}
	return &k
}

// keyOf returns the key that a change describes, or nil if it must be refused.
func keyOf(c *changeset.Change) (*keyring.Key, error) {
	if c.Remove {
		return nil, nil //nolint:nilnil // nil means revoked
	}
	k := new(keyring.Key)
	if err := c.ReadRecord(k); err != nil {
		return nil, err
	}
	k.ID = c.Name
	if _, err := k.Validate(); err != nil {
		return nil, fmt.Errorf("key %q: %w", c.Name, err)
	}
	return k, nil
}

// withoutLapsed returns changed, except that the file's key, or none, replaces settings for a key that has left the file.
func withoutLapsed(changed map[string]*keyring.Key, file *keyring.Ring) map[string]*keyring.Key {
	if file == nil {
		return nil
	}
	out := maps.Clone(changed)
	for id, k := range changed {
		if listed := file.Named(id); k != nil && k.FromFile && (listed == nil || listed.Hash != k.Hash) {
			out[id] = listed
		}
	}
	return out
}

func (f *fleetAccess) applyToBook(c *changeset.Change) error {
	if c.Remove {
		f.book.Remove(c.Kind, c.Name)
		return nil
	}
	return f.book.Set(c.Kind, c.Name, c.ReadRecord)
}

func (f *fleetAccess) applyRoute(c *changeset.Change) error {
	name := core.ModelName(c.Name)
	if c.Remove {
		delete(f.routes, name)
		return nil
	}
	var r names.Route
	if err := c.ReadRecord(&r); err != nil {
		return err
	}
	r.Name = name
	err := r.Validate()
	if err == nil && r.Host != "" {
		err = core.RegionID(r.Host).Validate() // directors would reject the status
	}
	if err != nil {
		return fmt.Errorf("route %q: %w", name, err)
	}
	f.routes[name] = r
	return nil
}

// over returns the configured routes with the fleet's in their place or after them.
func (f *fleetAccess) over(configured []names.Route) []names.Route {
	routes := slices.Clone(configured)
	for _, name := range slices.Sorted(maps.Keys(f.routes)) {
		routes = names.Override(routes, f.routes[name])
	}
	return routes
}

// bookOver returns the fleet's book with the configured teams and prices that no change replaces.
func (f *fleetAccess) bookOver(configured *budget.Book) budget.Book {
	if len(configured.Teams)+len(configured.Prices) == 0 {
		return f.book
	}
	book := f.book.Over(configured)
	for name := range f.unusable {
		book.Remove(name[0], name[1])
	}
	return book
}

// logOverridden logs the configured keys and routes that have no effect, so that editing them is not ignored silently.
func (f *fleetAccess) logOverridden(keys *keyring.Ring, routes []names.Route, log *slog.Logger) {
	var names []string
	for id, k := range withoutLapsed(f.keys, keys) {
		if keys.Named(id) != nil && (k == nil || k.Digest() != keys.Named(id).Digest()) {
			names = append(names, "key "+id)
		}
	}
	for _, r := range routes {
		if _, overridden := f.routes[r.Name]; overridden {
			names = append(names, "route "+string(r.Name))
		}
	}
	if len(names) > 0 {
		const shown = 10
		slices.Sort(names)
		log.Warn("operators' changes override these configured keys and routes", "count", len(names), "names", names[:min(len(names), shown)])
	}
}

// routesDigest hashes routes, in any order. It leaves out settings that have no effect.
func routesDigest(routes []names.Route) (sum uint64) {
	for _, r := range routes {
		if r.Fallback == "" {
			r.FallbackWait = 0
		}
		var c changeset.Change
		_ = c.SetRecord(r) // plain values always marshal
		sum += xxhash.Sum64(c.Record)
	}
	return sum | 1
}

// followChanges applies operators' changes until ctx is canceled.
func (a *Agent) followChanges(ctx context.Context) error {
	for {
		_, outdated := a.gossip.ChangeSet()
		a.applyChanges()
		select {
		case <-ctx.Done():
			return nil
		case <-outdated:
		}
	}
}

// applyChanges gives the gateway the policy of the latest set of changes.
func (a *Agent) applyChanges() {
	a.accessMu.Lock()
	defer a.accessMu.Unlock()
	x := *a.access.Load()
	pending := a.keysPending(&x)
	set, _ := a.gossip.ChangeSet()
	if set == a.fleetAccess.applied && pending == x.policy.KeysPending {
		return
	}
	x.policy.KeysPending = pending
	x.policy.Keys = x.policy.Keys.With(withoutLapsed(a.fleetAccess.advance(set, a.log), x.configuredKeys))
	a.fleetAccess.complete(&x)
	a.setAccess(&x)
	a.requestPublish()
}

// keysPending reports whether x requires keys and the agent lacks the fleet's changes to them. Call it before reading
// the set, which may otherwise be older than the result.
func (a *Agent) keysPending(x *access) bool {
	return x.configuredKeys != nil && a.gossip.ChangesMissing() != nil && !a.gossip.FleetIsBeingSetUp()
}

// complete sets the routes, the book, the offered models and the report of x, whose keys are up to date.
func (f *fleetAccess) complete(x *access) {
	x.policy.Routes = f.over(x.configuredRoutes)
	x.policy.Book = f.bookOver(&x.configuredBook)
	x.offered = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(x.configuredOffers), maps.Keys(f.offered)))))
	x.report = core.Access{
		Changes: f.applied.Digest(), Keys: (x.policy.Keys.Checksum() + x.issuersDigest + x.filesDigest) | 1, Routes: routesDigest(x.policy.Routes),
		Open: x.policy.Keys == nil, Unusable: uint32(len(f.unusable)), Audiences: x.audiencesDigest,
	}
}

// checkChanges returns an error until the agent has had its chance to fetch the changes that it missed before it started,
// and while its gateway cannot judge keys.
func (a *Agent) checkChanges() error {
	if a.gossip == nil {
		return nil
	}
	fetching := errors.New("fetching the fleet's changes to keys and routes")
	select {
	case <-a.gossip.CaughtUp():
	default:
		return fetching
	}
	switch x := a.access.Load(); {
	case x.policy.KeysPending:
		return cmp.Or(a.gossip.ChangesMissing(), fetching)
	case x.configuredKeys != nil:
		return a.gossip.ChangesMissing()
	default:
		return nil
	}
}

// missingChangesWait is how long an agent without state leaves connections waiting before it responds with 503. It covers
// the time in which a director finds that its fleet is new.
const missingChangesWait = 5 * time.Second

// awaitChanges delays a gateway that requires keys until the agent has caught up. It could otherwise accept a key that
// was revoked while it was down, or refuse a new one. Connections wait in the listener's queue meanwhile.
func (a *Agent) awaitChanges(ctx context.Context) {
	if a.gossip == nil || a.opts.Keys == nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, missingChangesWait)
	defer cancel()
	for limited.Err() == nil {
		_, outdated := a.gossip.ChangeSet()
		if !a.keysPending(a.access.Load()) {
			break
		}
		select {
		case <-limited.Done():
		case <-outdated:
		}
	}
	select {
	case <-ctx.Done():
	case <-a.gossip.CaughtUp():
		a.applyChanges()
	}
}
