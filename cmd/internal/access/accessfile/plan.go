package accessfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// Plan is what makes a store match a file.
type Plan struct {
	// Edits are in an order that can stop anywhere: no key then lacks its team, prices or routes.
	Edits       []access.Edit
	Differences []Difference
	// Unlisted are the records that the file lacks and that stay.
	Unlisted []access.Ref
	// Revoked are the IDs of the file's keys that are skipped.
	Revoked []string
	// Obstacles are the differences that no edit can remove.
	Obstacles []Difference
	// Unpruned is set if keys that the file lacks may stay, although they should be pruned.
	Unpruned error
	Warnings []string
}

// planner holds the state of [File.Plan].
type planner struct {
	Plan
	file    *File
	store   *access.Snapshot
	after   access.State
	holders map[[keyring.HashSize]byte]string // the ID of each imported token
	adopted map[access.Ref]bool               // records whose edits only release held settings
}

// Plan compares the file with a store. With prune, it removes what the file's lists lack. An error names lines of the
// file, which must then be parsed again.
func (f *File) Plan(store *access.Snapshot, prune bool) (*Plan, error) {
	p := planner{file: f, store: store, after: maps.Clone(store.State), holders: map[[keyring.HashSize]byte]string{}, adopted: map[access.Ref]bool{}}
	for _, ref := range changeset.SortedRefs(store.State) {
		if k, isKey := store.State[ref].(keyring.Key); isKey && k.Imported {
			p.holders[k.Hash] = k.ID
		}
		switch {
		case !isPresent(store.State[ref]):
			delete(p.after, ref)
		case f.state[ref] != nil:
		case prune && f.manages(ref.Kind):
			p.Edits = append(p.Edits, removal(ref, store.State[ref], store.Held[ref]))
			delete(p.after, ref)
		default:
			p.Unlisted = append(p.Unlisted, ref)
		}
	}
	for _, ref := range changeset.SortedRefs(f.state) {
		p.set(ref)
	}
	p.checkTeams()
	if err := f.doc.Err(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(p.Edits, func(a, b access.Edit) int { return cmp.Compare(stageOf(a), stageOf(b)) })
	for _, e := range p.Edits {
		if !p.adopted[e.Ref] {
			p.Differences = append(p.Differences, describe(e, store.State[e.Ref]))
		}
	}
	for _, problem := range f.warnings {
		p.Warnings = append(p.Warnings, problem.String())
	}
	p.checkOffers()
	p.Warnings = append(p.Warnings, Omissions(store)...)
	if prune {
		p.checkPruned()
	}
	return &p.Plan, nil
}

// removal returns the edit that prunes a record. A key keeps its token, because the file may be older than the key. Without its
// hash, it can only be revoked.
func removal(ref access.Ref, record any, held []string) access.Edit {
	k, _ := record.(keyring.Key)
	if k.Hash == [keyring.HashSize]byte{} {
		return access.Edit{Ref: ref}
	}
	k.Disabled = true
	k.Pruned = true
	return access.Edit{Ref: ref, Record: k, Held: held}
}

// checkPruned notes the records that pruning has missed, because they are unknown or unreadable.
func (p *planner) checkPruned() {
	if p.file.manages(changeset.Key) {
		p.Unpruned = p.store.Partial
	}
	for _, ref := range p.store.InFiles {
		if p.file.manages(ref.Kind) && p.file.state[ref] == nil {
			p.Warnings = append(p.Warnings, fmt.Sprintf("the %s stays, because it is in a director's configuration; delete it there", ref))
		}
	}
	for _, ref := range changeset.SortedRefs(p.store.Unreadable) {
		if p.file.manages(ref.Kind) {
			p.Obstacles = append(p.Obstacles, Difference{Action: Remove, Ref: ref, Error: p.store.Unreadable[ref].Error()})
		}
	}
}

// Omissions returns a warning for each part of a store that a file cannot describe.
func Omissions(store *access.Snapshot) []string {
	warnings := slices.Clone(store.Warnings)
	if store.Partial != nil {
		warnings = append(warnings, "some keys may be left out: "+store.Partial.Error())
	}
	for _, ref := range changeset.SortedRefs(store.Unreadable) {
		warnings = append(warnings, fmt.Sprintf("the %s is left out: %v", ref, store.Unreadable[ref]))
	}
	return warnings
}

// stageOf orders edits. Routes and keys are removed before others are added, and all else last, so that no restriction lapses meanwhile.
func stageOf(e access.Edit) int {
	stage := 2 * slices.Index(kinds, e.Kind)
	switch {
	case isPresent(e.Record):
		return stage + 1
	case e.Kind == changeset.Route, e.Kind == changeset.Key:
		return stage
	default:
		return 4*len(kinds) - stage // before what they depend on
	}
}

func (p *planner) at(ref access.Ref) place { return place{p.file.doc, p.file.paths[ref]} }

// obstruct records that a listed key cannot get the token that the file gives it.
func (p *planner) obstruct(action Action, ref access.Ref, text string) {
	p.Obstacles = append(p.Obstacles, Difference{Action: action, Ref: ref, Error: fmt.Sprintf("line %d: %s", p.file.Line(ref), text)})
}

// set plans one record of the file.
func (p *planner) set(ref access.Ref) {
	if err := p.store.Unreadable[ref]; err != nil {
		p.at(ref).check("", fmt.Errorf("the %s cannot be changed: %w", ref, err))
		return
	}
	record := p.file.state[ref]
	if k, isKey := record.(keyring.Key); isKey {
		if !p.chooseToken(&k) {
			p.Revoked = append(p.Revoked, k.ID)
			return
		}
		record = k
	}
	record, held := p.keepHeld(ref, record)
	if k, isKey := record.(keyring.Key); isKey {
		p.keepSuspension(ref, &k)
		p.keepExpiry(ref, &k)
		record = k
	}
	switch isSame := formatItem(ref, record) == formatItem(ref, p.store.State[ref]); {
	case isSame && !slices.Equal(held, p.store.Held[ref]):
		p.Edits, p.adopted[ref] = append(p.Edits, access.Edit{Ref: ref, Record: record, Held: held}), true
	case !isSame:
		p.Edits = append(p.Edits, access.Edit{Ref: ref, Record: record, Held: held})
		p.after[ref] = record
		p.checkModels(ref, record)
		if k, isKey := record.(keyring.Key); isKey {
			p.checkChangedKey(ref, &k)
		}
		if slices.Contains(p.store.InFiles, ref) {
			p.warn(ref, fmt.Sprintf("the %s is also in a director's configuration, where it then has no effect", ref))
		}
	}
}

// keepHeld leaves the settings that a command has tightened, as far as the file would loosen them, and returns their names.
func (p *planner) keepHeld(ref access.Ref, record any) (any, []string) {
	record, held := access.KeepHeld(record, p.store.State[ref], p.store.Held[ref])
	for _, setting := range held {
		value := cmp.Or(settingsOf(ref, record)[setting], "(not set)")
		p.Differences = append(p.Differences, Difference{Action: Keep, Ref: ref, Settings: []Setting{{setting, value, value}}})
		effect, command := fmt.Sprintf("keeps %s %s", setting, value), "keys limit"
		switch k, _ := record.(keyring.Key); {
		case ref.Kind == budget.TeamKind:
			command = "teams set"
		case setting == "disabled":
			effect, command = "stays disabled", "keys enable"
		case setting == "expires" && k.Expired(p.store.Time):
			effect, command = "stays expired since "+k.Expires.Format(time.RFC3339), "keys expire"
		case setting == "expires":
			command = "keys expire"
		}
		p.warn(ref, fmt.Sprintf("the %s %s, as a command has set it; to adopt that, write it in the file, and to lift it, run rhumb %s %s",
			ref, effect, command, ref.Name))
	}
	return record, held
}

// checkOffers warns when only_models begins or ceases to hide models, which its own differences do not show.
func (p *planner) checkOffers() {
	restricts := func(state access.State) bool {
		for ref := range state {
			if ref.Kind == changeset.Model {
				return true
			}
		}
		return false
	}
	switch before, after := restricts(p.store.State), restricts(p.after); {
	case after && !before:
		p.Warnings = append(p.Warnings, "only_models hides every model that it does not list")
	case before && !after:
		p.Warnings = append(p.Warnings, "only_models becomes empty, so every model that the pods list is offered")
	}
}

func (p *planner) checkChangedKey(ref access.Ref, k *keyring.Key) {
	if k.Hash == [keyring.HashSize]byte{} {
		p.at(ref).fail("", fmt.Sprintf("the %s can be kept or pruned from here, but not changed, because it is only in the agents' keys file", ref),
			"run rhumb keys import fleet/keys/keys.yaml once, where rhumb init ran")
	}
}

func (p *planner) warn(ref access.Ref, text string) {
	p.Warnings = append(p.Warnings, fmt.Sprintf("line %d: %s", p.file.Line(ref), text))
}

// keepSuspension leaves a disabled key so, unless the file says disabled: false. An entry without that setting may be older than the
// suspension.
func (p *planner) keepSuspension(ref access.Ref, k *keyring.Key) {
	switch old, _ := p.store.State[ref].(keyring.Key); {
	case !old.Disabled, k.Disabled:
	case p.at(ref).has("disabled"):
		p.warn(ref, "this enables the disabled "+ref.String())
	default:
		k.Disabled = true
		p.warn(ref, fmt.Sprintf("the %s stays disabled; %s", ref, enableRemedy(k.ID)))
	}
}

func enableRemedy(id string) string {
	return fmt.Sprintf("to enable it, run rhumb keys enable %s, or write disabled: false", id)
}

// keepExpiry leaves a key of the file expired, unless the file gives it another time.
func (p *planner) keepExpiry(ref access.Ref, k *keyring.Key) {
	old, _ := p.store.State[ref].(keyring.Key)
	if hasExpired := !old.Expires.IsZero() && !p.store.Time.Before(old.Expires); hasExpired && k.Expires.IsZero() {
		k.Expires = old.Expires
		p.warn(ref, fmt.Sprintf("the %s stays expired since %s; to renew it, run rhumb keys expire %s never, or set expires", ref, k.Expires.Format(time.RFC3339), k.ID))
	}
}

// checkModels reports names that no model can have. Single commands accept them, so an unchanged record may have one.
func (p *planner) checkModels(ref access.Ref, record any) {
	k, _ := record.(keyring.Key)
	setting, models := "models", k.Models
	if ref.Kind == budget.PriceKind {
		setting, models = "model", []core.ModelName{budget.ParseItem(ref.Name).Model}
	}
	for _, model := range models {
		if !model.Valid() {
			p.at(ref).fail(setting, fmt.Sprintf("%+q is not a valid model name", model), "use a name that /v1/models lists")
		}
	}
}

// chooseToken gives a key of the file the token that it is to have. It returns false if the key must not exist.
func (p *planner) chooseToken(k *keyring.Key) bool {
	ref := access.KeyRef(k.ID)
	old, exists := p.store.State[ref].(keyring.Key)
	holder := p.holders[k.Hash]
	switch {
	case !exists && p.store.Used[keysfile.MarkOfID(k.ID)]:
		p.obstruct(Add, ref, "it was revoked; remove it from the file, or issue a new token with rhumb keys create "+k.ID)
		return false
	case old.Pruned && !p.at(ref).has("disabled"):
		p.obstruct(Add, ref, "it was pruned; "+enableRemedy(k.ID))
		return false
	case !k.Imported, holder == k.ID:
	case holder != "":
		p.at(ref).fail("sha256", "is the token of the key "+holder, "keep that ID, or give this key another token")
	case !p.store.Used[keysfile.MarkOfToken(k.Hash)]:
		p.holders[k.Hash] = k.ID
		return true
	case exists:
		p.obstruct(Change, ref, "it keeps its present token, because the one in the file was revoked or replaced; remove its sha256")
	default:
		p.obstruct(Add, ref, "it is not created, because its token was revoked or replaced; remove the key or its sha256")
		return false
	}
	if exists {
		k.Hash, k.Previous = old.Hash, old.Previous
		k.Imported, k.Unpeppered, k.FromFile = old.Imported, old.Unpeppered, old.FromFile
	}
	return true
}

// checkTeams reports the keys that the edits would leave without their team.
func (p *planner) checkTeams() {
	var teams []string
	refs := changeset.SortedRefs(p.after)
	for _, ref := range refs {
		if ref.Kind == budget.TeamKind {
			teams = append(teams, ref.Name)
		}
	}
	for _, ref := range refs {
		k, _ := p.after[ref].(keyring.Key)
		team := access.Ref{Kind: budget.TeamKind, Name: k.Team}
		switch {
		case k.Team == "", p.after[team] != nil:
		case p.store.State[team] != nil:
			section := place{p.file.doc, sections[team.Kind]}
			section.fail("", fmt.Sprintf("--prune would remove the %s, which the %s is in", team, ref), "list the team, or take its keys out of it")
		case formatItem(ref, k) != formatItem(ref, p.store.State[ref]):
			remedy := "add it to teams"
			if near := spelling.Nearest(k.Team, teams); near != "" {
				remedy = "did you mean " + near + "?"
			}
			p.at(ref).fail("team", fmt.Sprintf("there is no team %q", k.Team), remedy)
		}
	}
}

// Token is the token of a new key.
type Token struct {
	ID    string `json:"id"`
	Token string `json:"token,omitempty"`
}

// Mint gives a token to each new key for which the file has none.
func (p *Plan) Mint(mint func(keyring.Key) (string, keyring.Key, error)) (tokens []Token, err error) {
	for i, e := range p.Edits {
		if k, isKey := e.Record.(keyring.Key); isKey && !k.Imported && k.Hash == noToken {
			token, minted, err := mint(k)
			if err != nil {
				return nil, err
			}
			p.Edits[i].Record = minted
			tokens = append(tokens, Token{k.ID, token})
		}
	}
	return tokens, nil
}
