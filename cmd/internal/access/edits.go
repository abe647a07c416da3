package access

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// Preview is a store whose records read as they will after some edits. It asks the store each question only once.
type Preview struct {
	Store
	edits   []Edit
	records map[string]Records
	bodies  map[string]json.RawMessage
}

// NewPreview returns the preview of some edits.
func NewPreview(s Store, edits []Edit) *Preview {
	return &Preview{s, edits, map[string]Records{}, map[string]json.RawMessage{}}
}

// Records implements [Store].
func (p *Preview) Records(ctx context.Context, kind string) (Records, error) {
	if all, known := p.records[kind]; known {
		return all, nil
	}
	all, err := p.Store.Records(ctx, kind)
	if err != nil {
		return nil, err
	}
	for _, e := range p.edits {
		switch {
		case e.Kind != kind:
		case e.Record == nil:
			delete(all, e.Name)
		default:
			if all[e.Name], err = e.Change(); err != nil {
				return nil, err
			}
		}
	}
	p.records[kind] = all
	return all, nil
}

// Fetch implements [Store].
func (p *Preview) Fetch(ctx context.Context, path string, out any) error {
	body, known := p.bodies[path]
	if !known || path == overviewPath { // which is polled
		if err := p.Store.Fetch(ctx, path, &body); err != nil {
			return err
		}
		p.bodies[path] = body
	}
	return json.Unmarshal(body, out)
}

// Check returns an error unless all the edits can be applied, and the warnings of the single commands.
func (p *Preview) Check(ctx context.Context) (warnings []string, err error) {
	for _, check := range []func(context.Context) ([]string, error){p.checkKeys, p.checkBook, p.checkGrants} {
		more, err := check(ctx)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, more...)
	}
	for _, e := range p.edits {
		if e.Kind == changeset.Route {
			warnings = append(warnings, CheckRoutePrices(ctx, p, core.ModelName(e.Name))...)
		}
	}
	return union(nil, warnings), nil
}

func (p *Preview) checkKeys(ctx context.Context) ([]string, error) {
	var keys []keyring.Key
	var named keyring.Key
	for _, e := range p.edits {
		if k, isKey := e.Record.(keyring.Key); isKey && !k.Pruned {
			keys = append(keys, k)
			named.Models = union(named.Models, k.Models)
			named.Regions = union(named.Regions, k.Regions)
			named.Geographies = union(named.Geographies, k.Geographies)
			named.Providers = union(named.Providers, k.Providers)
		}
	}
	warnings, err := CheckBudgets(ctx, p, keys...)
	if err != nil {
		return nil, err
	}
	return append(warnings, unmatchedNames(ctx, p, &named)...), nil
}

// union adds to a sorted list the values that it lacks.
func union[T cmp.Ordered](sorted, values []T) []T {
	for _, v := range values {
		if at, found := slices.BinarySearch(sorted, v); !found {
			sorted = slices.Insert(sorted, at, v)
		}
	}
	return sorted
}

func (p *Preview) checkBook(ctx context.Context) ([]string, error) {
	if !slices.ContainsFunc(p.edits, func(e Edit) bool { return budget.Holds(e.Kind) }) {
		return nil, nil
	}
	v, err := takeSurvey(ctx, p.Store)
	if err != nil {
		return nil, err
	}
	v.readNames(ctx, p)
	var warnings []string
	mayLackPrices := false
	for _, e := range p.edits {
		switch record := e.Record.(type) {
		case budget.Price:
			for _, doubt := range v.setPrice(ctx, p, budget.ParseItem(e.Name), record) {
				warnings = append(warnings, e.String()+": "+doubt)
			}
		case budget.Team:
			mayLackPrices = mayLackPrices || record.Limits.Budget != 0
		case nil:
			v.book.Remove(e.Kind, e.Name)
			mayLackPrices = mayLackPrices || e.Kind == budget.PriceKind
		}
	}
	if mayLackPrices {
		warnings = append(warnings, v.unpriced(nil)...)
	}
	return warnings, nil
}

// checkGrants refuses to remove a team that is in use where only gateways can tell: by a grant, or in their own keys file.
func (p *Preview) checkGrants(ctx context.Context) ([]string, error) {
	var removed []string
	edited := map[Ref]bool{}
	for _, e := range p.edits {
		edited[e.Ref] = true
		if e.Kind == budget.TeamKind && e.Record == nil {
			removed = append(removed, e.Name)
		}
	}
	if len(removed) == 0 {
		return nil, nil
	}
	var inEffect keylist.List
	if err := p.Fetch(ctx, KeysPath, &inEffect); err != nil {
		return []string{fmt.Sprintf("the callers of any grant that names a removed team will be refused; grants were not checked, because %v", err)}, nil
	}
	// A file does not list pruned keys, so they cannot keep a team in it.
	staying := keysByTeam(slices.DeleteFunc(inEffect.Keys, func(k keylist.Key) bool { return edited[KeyRef(k.ID)] || k.State == keylist.Pruned }))
	for _, team := range removed {
		if err := checkUnused(team, staying[team], inEffect.GrantTeams); err != nil {
			return nil, err
		}
	}
	return nil, nil
}
