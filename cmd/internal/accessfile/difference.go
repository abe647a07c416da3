package accessfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/strict"
)

// Action is what happens to a record.
type Action string

// The actions. Removing a key revokes it.
const (
	Add    Action = "add"
	Change Action = "change"
	Remove Action = "remove"
)

// Difference describes an edit to operators.
type Difference struct {
	Action Action `json:"action"`
	access.Ref
	Settings []Setting `json:"settings,omitempty"`
}

// Setting is a value that differs. It is empty where it is not set.
type Setting struct {
	Name string `json:"name"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// String returns one line.
func (d Difference) String() string {
	var settings []string
	for _, s := range d.Settings {
		if d.Action == Add {
			settings = append(settings, s.Name+" "+s.To)
		} else {
			settings = append(settings, fmt.Sprintf("%s %s -> %s", s.Name, cmp.Or(s.From, "(not set)"), cmp.Or(s.To, "(not set)")))
		}
	}
	sign := map[Action]string{Add: "+", Change: "~", Remove: "-"}[d.Action]
	return strings.TrimSuffix(fmt.Sprintf("%s %s: %s", sign, d.Ref, strings.Join(settings, ", ")), ": ")
}

// describe compares an edit with the record that it replaces, which may be nil.
func describe(e access.Edit, old any) Difference {
	d := Difference{Action: Change, Ref: e.Ref}
	if e.Record == nil {
		d.Action = Remove
		return d
	}
	if old == nil {
		d.Action = Add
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
	_, belowName, _ := strings.Cut(formatItem(ref, record), "\n")
	var doc yaml.Node
	if belowName != "" && yaml.Unmarshal([]byte(belowName), &doc) == nil {
		flatten(doc.Content[0], "", all)
	}
	return all
}

func flatten(n *yaml.Node, path string, into map[string]string) {
	if n.Kind != yaml.MappingNode {
		into[path] = inline(n)
		return
	}
	for pair := range slices.Chunk(n.Content, 2) {
		flatten(pair[1], strict.Join(path, pair[0].Value), into)
	}
}

func inline(n *yaml.Node) string {
	var parts []string
	for _, child := range n.Content {
		parts = append(parts, inline(child))
	}
	if n.Kind == yaml.SequenceNode {
		return "[" + strings.Join(parts, ", ") + "]"
	}
	return n.Value + strings.Join(parts, " ")
}
