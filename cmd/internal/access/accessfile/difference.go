package accessfile

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// Action is what happens to a record.
type Action string

// The actions. A removed key is refused, but keeps its token, so that an operator can enable it.
const (
	Add    Action = "add"
	Change Action = "change"
	Remove Action = "remove"
	Keep   Action = "keep" // a setting that a command has tightened stays, although the file differs
)

// Difference describes an edit to operators.
type Difference struct {
	Action Action `json:"action"`
	access.Ref
	Settings []Setting `json:"settings,omitempty"`
	// Error, if set, says why the difference cannot be applied, and the remedy.
	Error string `json:"error,omitempty"`
	// Note is set for a key that is restored, or that is removed for good.
	Note string `json:"note,omitempty"`
	// LastUsed is set for a key that is removed: a day in UTC, "never" as far as totals are kept, or "unknown".
	LastUsed string `json:"last_used,omitempty"`
}

// Setting is a value that differs. It is empty where it is not set.
type Setting struct {
	Name string `json:"name"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// String returns one line.
func (d Difference) String() string {
	if d.Error != "" {
		return fmt.Sprintf("! %s: %s", d.Ref, d.Error)
	}
	var settings []string
	if d.LastUsed != "" {
		settings = append(settings, "last used "+d.LastUsed)
	}
	if d.Note != "" {
		settings = append(settings, d.Note)
	}
	for _, s := range d.Settings {
		if d.Action == Add || d.Action == Keep {
			settings = append(settings, s.Name+" "+s.To)
		} else {
			settings = append(settings, fmt.Sprintf("%s %s -> %s", s.Name, cmp.Or(s.From, "(not set)"), cmp.Or(s.To, "(not set)")))
		}
	}
	sign := map[Action]string{Add: "+", Change: "~", Remove: "-", Keep: "="}[d.Action]
	return strings.TrimSuffix(fmt.Sprintf("%s %s: %s", sign, d.Ref, strings.Join(settings, ", ")), ": ")
}

// describe compares an edit with the record that it replaces, which may be nil.
func describe(e access.Edit, old any) Difference {
	d := Difference{Action: Change, Ref: e.Ref}
	switch {
	case e.Record == nil && e.Kind == changeset.Key:
		return Difference{Action: Remove, Ref: e.Ref, Note: "revoked for good, because it is only in the agents' keys file"}
	case !isPresent(e.Record):
		return Difference{Action: Remove, Ref: e.Ref}
	case old == nil:
		d.Action = Add
	case !isPresent(old):
		d.Action = Add
		d.Note = "restored after pruning"
	}
	from, to := settingsOf(e.Ref, old), settingsOf(e.Ref, e.Record)
	either := maps.Clone(from)
	maps.Copy(either, to)
	for _, name := range slices.Sorted(maps.Keys(either)) {
		if from[name] != to[name] {
			d.Settings = append(d.Settings, Setting{name, shorten(name, from[name]), shorten(name, to[name])})
		}
	}
	return d
}

// shorten keeps whole hashes out of logs.
func shorten(name, value string) string {
	if name == "sha256" && value != "" {
		return value[:8] + "..."
	}
	return value
}

// settingsOf returns what the file says about a record, by dotted names.
func settingsOf(ref access.Ref, record any) map[string]string {
	all := map[string]string{}
	if k, isKey := record.(keyring.Key); isKey && isPresent(k) { // there are too many keys to parse the text of each
		for _, s := range keysfile.ListSettings(k) {
			all[s.Name] = s.Text
		}
		if k.Imported {
			all["sha256"] = hex.EncodeToString(k.Hash[:])
		}
		return all
	}
	_, belowName, _ := strings.Cut(formatItem(ref, record), "\n")
	if belowName != "" {
		values, _ := strict.Values(belowName) // formatItem writes valid YAML
		flatten(values, "", all)
	}
	return all
}

func flatten(value any, path string, into map[string]string) {
	fields, isMapping := value.(map[string]any)
	if !isMapping {
		into[path] = inline(value)
	}
	for name, field := range fields {
		flatten(field, strict.Join(path, name), into)
	}
}

func inline(value any) string {
	var parts []string
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			parts = append(parts, inline(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, name, inline(v[name]))
		}
		return strings.Join(parts, " ")
	default:
		return fmt.Sprintf("%s", v)
	}
}
