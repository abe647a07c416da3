package names

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file decides which model serves a request that names an alias, a weighted split or a
// model with a fallback.

// Rules are the settings agent.routes and agent.only_models of one region.
type Rules struct {
	Routes     []Route          `json:"routes,omitempty"`
	OnlyModels []core.ModelName `json:"only_models,omitempty"`
}

// Route maps the name that clients send to the models that serve it. Those models are the engines' own:
// a route never leads to another route.
type Route struct {
	// Name is the name that clients send. It may also be the name of a model.
	Name core.ModelName `json:"Name"`
	// Host is the route's DNS label. If it is empty, the label is derived from Name.
	Host string `json:"Host"`
	// Targets share the requests in proportion to their weights.
	Targets []Target `json:"Targets"`
	// SplitBy selects which requests stay on the same target.
	SplitBy Unit `json:"SplitBy"`
	// Fallback, if not empty, serves the requests that the chosen target cannot take.
	Fallback core.ModelName `json:"Fallback"`
	// FallbackWait is how long a request may wait for a slot of the chosen target before it goes to
	// Fallback. Zero leaves the queue timeout unchanged.
	FallbackWait time.Duration `json:"FallbackWait"`
	// Synonym means that Name is another spelling of the only target. A key that lists either may send both.
	Synonym bool `json:"Synonym"`
	// SameModel means that the targets and the fallback have the same weights, so that their embeddings can be compared.
	SameModel bool `json:"SameModel,omitempty"`
}

// Target is a model that serves a share of a route's requests.
type Target struct {
	Model core.ModelName `json:"Model"`
	// Version is a Triton model version. Zero leaves the choice to the client or to Triton.
	Version int `json:"Version"`
	// Weight is the target's relative share. A target of weight zero gets no new requests, but still
	// serves the sequences and stored responses that it holds.
	Weight int `json:"Weight"`
}

// Unit is the set of requests that a split keeps together.
type Unit uint8

// The units of a split. Sequences and stored responses stay on their target with any unit.
const (
	ByConversation Unit = iota // the turns of a chat
	ByRequest                  // each request is assigned separately
	ByKey                      // all requests of an API key or of a token's subject
)

// Allows reports whether the caller's key lists a model or a route.
type Allows func(core.ModelName) bool

// Validate returns an error of the form "problem; remedy" if the route is unusable.
func (r *Route) Validate() error {
	switch {
	case !r.Name.Valid() || r.Fallback != "" && !r.Fallback.Valid():
		return errors.New("the route's name or fallback is not a valid model name; use letters, digits and . _ - : / @ +")
	case !slices.ContainsFunc(r.Targets, func(t Target) bool { return t.Weight > 0 }):
		return errors.New("no target has a weight above 0; give at least one a weight, like weight: 100")
	case len(r.Targets) == 1 && r.Targets[0].Model == r.Fallback && r.Targets[0].Version == 0:
		return errors.New("the fallback is the route's only target; name another model")
	}
	for i, t := range r.Targets {
		switch {
		case !t.Model.Valid():
			return fmt.Errorf("the target %q is not a valid model name; use letters, digits and . _ - : / @ +", t.Model)
		case t.Weight < 0 || t.Version < 0:
			return fmt.Errorf("the target %q has a negative weight or version; write 0 or more", t.Model)
		case slices.ContainsFunc(r.Targets[:i], t.Same):
			return fmt.Errorf("the target %q is listed twice; remove one, or give them different versions", t.Model)
		}
	}
	return nil
}

// Same reports whether t and other are the same version of the same model.
func (t Target) Same(other Target) bool { return t.Model == other.Model && t.Version == other.Version }

// Leads reports whether model is one of the route's targets.
func (r *Route) Leads(model core.ModelName) bool {
	return slices.ContainsFunc(r.Targets, func(t Target) bool { return t.Model == model })
}

// Permits reports whether a key may be served by one of the route's targets. The key must list either
// the target or the route. If the route is named after one of its own targets, listing that name grants
// only that model, so that adding a split to a model never widens an existing key.
func (r *Route) Permits(allows Allows, target core.ModelName) bool {
	return allows(target) || allows(r.Name) && !r.Leads(r.Name)
}

// Heaviest returns the permitted target with the highest weight above zero.
func (r *Route) Heaviest(allows Allows) (best Target, ok bool) {
	for _, t := range r.Targets {
		if t.Weight > best.Weight && r.Permits(allows, t.Model) {
			best, ok = t, true
		}
	}
	return best, ok
}

// Choose returns the permitted target for a hash of the request's unit. It uses weighted rendezvous
// hashing, so all agents agree, and raising a target's weight moves units only to that target.
func (r *Route) Choose(allows Allows, hash uint64) (best Target, ok bool) {
	highest := 0.0
	for _, t := range r.Targets {
		if t.Weight == 0 || !r.Permits(allows, t.Model) {
			continue
		}
		var d xxhash.Digest
		d.ResetWithSeed(hash)
		_, _ = d.WriteString(string(t.Model)) // never fails
		_, _ = d.WriteString(" " + strconv.Itoa(t.Version))
		uniform := (float64(d.Sum64()>>12) + 0.5) / (1 << 52) // strictly between 0 and 1
		if score := float64(t.Weight) / -math.Log(uniform); score > highest {
			best, highest, ok = t, score, true
		}
	}
	return best, ok
}

// Only returns a copy of the route in which only the targets that pass a test keep their weight.
func (r *Route) Only(passes func(Target) bool) *Route {
	part := *r
	part.Targets = slices.Clone(r.Targets)
	for i, t := range part.Targets {
		if t.Weight > 0 && !passes(t) {
			part.Targets[i].Weight = 0
		}
	}
	return &part
}

// ForEmbeddings returns the part of the route whose vectors all come from one model, or nil if that would be an arbitrary
// choice. own is the canonical form of the route's name: a client that names a target means that one.
func (r *Route) ForEmbeddings(own core.ModelName) *Route {
	if r.SameModel {
		return r
	}
	part := r.Only(func(Target) bool { return true })
	if part.weighted() > 1 {
		part = r.Only(func(t Target) bool { return t.Model == own })
	}
	if part.weighted() != 1 {
		return nil
	}
	part.Fallback = ""
	return part
}

// weighted returns the number of targets that get new requests.
func (r *Route) weighted() (n int) {
	for _, t := range r.Targets {
		if t.Weight > 0 {
			n++
		}
	}
	return n
}

// Find returns the first permitted target that matches, whatever its weight, or else the fallback if
// the key lists it and it matches. It is used to find the model that holds a request's state.
func (r *Route) Find(allows Allows, matches func(Target) bool) (Target, bool) {
	for _, t := range r.Targets {
		if matches(t) && r.Permits(allows, t.Model) {
			return t, true
		}
	}
	t := Target{Model: r.Fallback}
	return t, r.Fallback != "" && matches(t) && allows(r.Fallback)
}

// Routes holds routes by name. It must not be modified once it is in use.
type Routes map[core.ModelName]*Route

// WithModels returns the sorted union of models and the targets and fallbacks of all routes.
func (t Routes) WithModels(models []core.ModelName) []core.ModelName {
	all := slices.Clone(models)
	for _, r := range t {
		for _, target := range r.Targets {
			all = append(all, target.Model)
		}
		if r.Fallback != "" {
			all = append(all, r.Fallback)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Override puts r in place of the route with its name, or appends it. That route's DNS label stays unless r has one.
func Override(routes []Route, r Route) []Route {
	i := slices.IndexFunc(routes, func(other Route) bool { return other.Name == r.Name })
	if i < 0 {
		return append(routes, r)
	}
	r.Host = cmp.Or(r.Host, routes[i].Host)
	routes[i] = r
	return routes
}
