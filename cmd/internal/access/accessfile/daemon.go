package accessfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// ConfigureDirector adds the zone's rules to those of a director's configuration, or puts them in their place. It also gives
// the director the teams and prices, which its reports need.
func (f *File) ConfigureDirector(o *node.Options) error {
	book, err := f.book()
	if err != nil {
		return err
	}
	o.Rules, o.Book = slices.Concat(o.Rules, f.rules), book
	return nil
}

// book returns the file's teams and prices.
func (f *File) book() (book budget.Book, err error) {
	for _, ref := range changeset.SortedRefs(f.state) {
		if !budget.Holds(ref.Kind) {
			continue
		}
		c, err := access.Edit{Ref: ref, Record: f.state[ref]}.Change()
		if err == nil {
			err = book.Set(c.Kind, c.Name, c.ReadRecord)
		}
		if err != nil {
			return book, fmt.Errorf("policy_file, line %d: %w", f.Line(ref), err)
		}
	}
	return book, nil
}

// ConfigureAgent adds the file's records to those of an agent's configuration, or puts them in their place. It skips the keys
// without sha256, whose secrets only a signed change can hold. It changes nothing if it fails.
func (f *File) ConfigureAgent(o *agent.Options) error {
	if o.Keys == nil && f.HasKeys() {
		return errors.New("policy_file lists keys, but the gateway requires none; set agent.auth.mode to keys")
	}
	book, err := f.book()
	if err != nil {
		return err
	}
	o.Book = book
	keys := map[string]*keyring.Key{}
	o.Routes = slices.Clone(o.Routes)
	for _, ref := range changeset.SortedRefs(f.state) {
		switch record := f.state[ref].(type) {
		case keyring.Key:
			if record.Imported {
				keys[record.ID] = &record
			}
		case names.Route:
			o.Routes = names.Override(o.Routes, record)
		case access.Offer:
			o.OfferedModels = append(o.OfferedModels, core.ModelName(ref.Name))
		}
	}
	o.Keys = o.Keys.With(keys)
	return nil
}

// HasKeys reports whether the file lists a key.
func (f *File) HasKeys() bool {
	for ref := range f.state {
		if ref.Kind == changeset.Key {
			return true
		}
	}
	return false
}

// Doubts returns the keys that an agent may refuse, unless signed changes supply what the file lacks.
func (f *File) Doubts() (doubts []strict.Problem) {
	for _, ref := range changeset.SortedRefs(f.state) {
		k, isKey := f.state[ref].(keyring.Key)
		switch {
		case !isKey:
		case !k.Imported:
			doubts = append(doubts, f.doc.At(f.Line(ref), f.paths[ref], "has no sha256, so this entry has no effect", "add the hash of its token"))
		case k.Team != "" && f.state[access.Ref{Kind: budget.TeamKind, Name: k.Team}] == nil:
			what := fmt.Sprintf("the file has no team %q, and the key is refused without that team", k.Team)
			doubts = append(doubts, f.doc.At(f.Line(ref), f.paths[ref], what, "correct the name, or add the team"))
		}
	}
	return doubts
}
