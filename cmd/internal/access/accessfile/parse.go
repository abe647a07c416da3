// Package accessfile is the policy file of rhumb apply, rhumb export and the setting policy_file. [Parse] reads it, [Format]
// writes it, [File.Plan] compares it with a store, and daemon.go gives it to a daemon. The package performs no I/O.
//
// A plan revives no revoked key, and a pruned or disabled one only if the file says so.
// It relies on the marks of package keysfile and, in a fleet, on package changeset.
package accessfile

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// MaxSize bounds a file's size in bytes.
const MaxSize = 64 << 20

// kinds lists the kinds of record. Each may depend on the earlier ones.
var kinds = []string{
	budget.TeamKind, budget.PriceKind, changeset.Model, changeset.Route, changeset.Network, changeset.RoutingPolicy, changeset.ZoneName, changeset.Key,
}

// sections has the path of the file's list for each kind.
var sections = map[string]string{
	budget.TeamKind: "teams", budget.PriceKind: "prices", changeset.Model: "only_models", changeset.Route: "routes", changeset.Key: "keys",
	changeset.Network: "zone.networks", changeset.RoutingPolicy: "zone.policies", changeset.ZoneName: "zone.names",
}

var splitUnits = []string{names.ByConversation: "conversation", names.ByRequest: "request", names.ByKey: "key"}

// noToken is the hash of a key for which the file gives no token. No token has it.
var noToken = [keyring.HashSize]byte{1}

type schema struct {
	Teams  []team           `mapstructure:"teams"`
	Prices []price          `mapstructure:"prices"`
	Routes []config.Route   `mapstructure:"routes"`
	Keys   []keysfile.Item  `mapstructure:"keys"`
	Models []string         `mapstructure:"only_models"`
	Zone   config.ZoneRules `mapstructure:"zone"`
}

type team struct {
	Name   string          `mapstructure:"name"`
	Limits keysfile.Limits `mapstructure:"limits"`
}

type price struct {
	Model    string          `mapstructure:"model"`
	Provider string          `mapstructure:"provider"`
	Input    keysfile.Amount `mapstructure:"input"`
	Cached   keysfile.Amount `mapstructure:"cached"`
	Output   keysfile.Amount `mapstructure:"output"`
}

// File is a valid file.
type File struct {
	state    access.State
	doc      *strict.Document
	paths    map[access.Ref]string // such as keys[3]
	rules    []zonerules.Rule
	warnings []strict.Problem
}

// Parse reads a file's text. The error is [strict.Problems].
func Parse(name string, data []byte) (*File, error) {
	var in schema
	f := &File{state: access.State{}, doc: strict.Read(name, data, &in), paths: map[access.Ref]string{}}
	readSection(f, budget.TeamKind, in.Teams, place.team)
	readSection(f, budget.PriceKind, in.Prices, place.price)
	readSection(f, changeset.Route, in.Routes, place.route)
	readSection(f, changeset.Key, in.Keys, place.key)
	readSection(f, changeset.Model, in.Models, place.model)
	f.readZone(&in.Zone)
	if err := f.doc.Err(); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(kinds, f.manages) {
		f.doc.Fail(1, "", "has no keys, teams, prices, routes, only_models or zone", "start from the output of rhumb export")
		return nil, f.doc.Err()
	}
	return f, nil
}

// manages reports whether the file has a list for a kind, even an empty one.
func (f *File) manages(kind string) bool { return f.doc.Has(sections[kind]) }

// Line returns the line on which a record starts.
func (f *File) Line(ref access.Ref) int { return f.doc.Line(f.paths[ref]) }

func readSection[Item any](f *File, kind string, items []Item, read func(place, *Item) (name string, record any)) {
	for i := range items {
		at := place{f.doc, fmt.Sprintf("%s[%d]", sections[kind], i)}
		if f.doc.Tainted(at.path) { // already reported
			continue
		}
		name, record := read(at, &items[i])
		ref := access.Ref{Kind: kind, Name: name}
		if f.state[ref] != nil && name != "" {
			at.fail("", fmt.Sprintf("the %s %q is already on line %d", kind, name, f.Line(ref)), "keep one of the two")
			continue
		}
		f.state[ref], f.paths[ref] = record, at.path
	}
}

func (f *File) readZone(zone *config.ZoneRules) {
	f.rules = zone.Read(f.doc, func(p strict.Problem) { f.warnings = append(f.warnings, p) })
	for i, name := range zone.Names {
		at := place{f.doc, fmt.Sprintf("%s[%d]", sections[changeset.ZoneName], i)}
		at.refuseBlanks(reflect.ValueOf(name))
	}
	count := map[string]int{}
	for _, rule := range f.rules {
		ref := rule.Ref()
		f.state[ref], f.paths[ref] = rule, fmt.Sprintf("%s[%d]", sections[ref.Kind], count[ref.Kind])
		count[ref.Kind]++
	}
}

// place is one item of a list in the file.
type place struct {
	doc  *strict.Document
	path string
}

func (p place) has(setting string) bool { return p.doc.Has(strict.Join(p.path, setting)) }

// fail reports the first problem of a setting, or of the whole item if that is "".
func (p place) fail(setting, what, remedy string) {
	if path := strings.TrimSuffix(strict.Join(p.path, setting), "."); !p.doc.Tainted(path) {
		p.doc.Fail(p.doc.Line(path), path, what, remedy)
		p.doc.Taint(path)
	}
}

// check reports an error of the form "problem; remedy".
func (p place) check(setting string, err error) {
	if err != nil {
		what, remedy, _ := strings.Cut(err.Error(), "; ")
		p.fail(setting, what, remedy)
	}
}

// refuseBlanks reports the settings that are written as 0, "" or []. Those look like "nothing" or come from an unset
// variable, and would mean "no restriction".
func (p place) refuseBlanks(item reflect.Value) {
	for field, value := range item.Fields() {
		setting := field.Tag.Get("mapstructure")
		value = reflect.Indirect(value)
		isEmptyList := value.Kind() == reflect.Slice && value.Len() == 0
		switch {
		case !p.has(setting), value.Kind() == reflect.Bool:
		case value.Kind() == reflect.Struct:
			place{p.doc, strict.Join(p.path, setting)}.refuseBlanks(value)
		case isEmptyList, value.IsZero():
			p.fail(setting, "is empty or 0, which would mean that it is not set", "give it a value, or remove it")
		}
	}
}

func (p place) team(t *team) (string, any) {
	p.refuseBlanks(reflect.ValueOf(*t))
	p.check("name", budget.CheckTeamName(t.Name))
	limits := t.Limits.Quota()
	setting, err := limits.Validate()
	p.check("limits."+setting, err)
	return t.Name, budget.Team{Limits: limits}
}

func (p place) price(in *price) (string, any) {
	if !p.has("input") || !p.has("output") {
		p.fail("", "a price needs both input and output", "write 0 for tokens that are free")
	}
	if !p.has("cached") {
		in.Cached = in.Input
	}
	item := budget.Item{Model: core.ModelName(in.Model), Provider: in.Provider}
	out := budget.Price{Input: usage.Money(in.Input), Cached: usage.Money(in.Cached), Output: usage.Money(in.Output)}
	p.check("", cmp.Or(item.Validate(), out.Validate()))
	return item.String(), out
}

func (p place) model(name *string) (string, any) {
	if !core.ModelName(*name).Valid() {
		p.fail("", fmt.Sprintf("%+q is not a valid model name", *name), "use a name that the pods list")
	}
	return *name, access.Offer{}
}

func (p place) route(in *config.Route) (string, any) {
	p.refuseBlanks(reflect.ValueOf(*in))
	in.Host, in.SplitBy = strings.ToLower(in.Host), strings.ToLower(in.SplitBy)
	r := in.Options()
	if r.Fallback == "" {
		r.FallbackWait = 0
	}
	for i := range in.Split {
		if weight := fmt.Sprintf("split[%d].weight", i); !p.has(weight) {
			p.fail(weight, "is missing", "give each model of a split a weight, like 10")
		}
	}
	switch {
	case in.Model != "" && len(in.Split) > 0:
		p.fail("split", "cannot be combined with model", "keep one of the two")
	case in.Model == "" && len(in.Split) == 0 && in.Fallback == "":
		p.fail("", "the route leads nowhere", "set model, split or fallback")
	case in.SplitBy != "" && !slices.Contains(splitUnits, in.SplitBy):
		p.fail("split_by", fmt.Sprintf("%q is not a unit", in.SplitBy), "write conversation, request or key")
	case in.FallbackWait != 0 && in.Fallback == "":
		p.fail("fallback_wait", "has no effect without a fallback", "set fallback, or remove it")
	case in.FallbackWait < 0 || in.FallbackWait > time.Hour:
		p.fail("fallback_wait", "is out of range", "write more than 0 and at most 1h")
	}
	p.check("", r.Validate())
	if label := cmp.Or(r.Host, r.Name.Label()); core.RegionID(label).Validate() != nil || core.ReservedLabel(label) != "" {
		p.fail("host", fmt.Sprintf("the DNS label %q is invalid or reserved", label), "set host to another")
	}
	return in.Name, r
}

func (p place) key(in *keysfile.Item) (string, any) {
	for _, setting := range []string{"hash", "previous"} {
		if p.has(setting) {
			p.fail(setting, "belongs in a gateway's keys file", "remove it; for the hash of another system's token, write sha256")
			return in.ID, keyring.Key{}
		}
	}
	if p.has("pruned") {
		p.fail("pruned", "belongs in a gateway's keys file", "remove it")
	}
	p.refuseBlanks(reflect.ValueOf(*in))
	if in.SHA256 == "" {
		in.Hash = fmt.Sprintf("%x", noToken)
	}
	k, setting, err := in.Key()
	p.check(setting, err)
	return in.ID, k
}
