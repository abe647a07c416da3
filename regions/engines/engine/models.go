package engine

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// ModelsPath is where every engine lists its models.
const ModelsPath = "/v1/models"

// MaxListed limits the number of models that are kept of one server's list. It exceeds a region's limit, so that the
// configuration can choose among them.
const MaxListed = 8 * roster.MaxNames

// Model is an entry of a server's model list.
type Model struct {
	Name core.ModelName `json:"name"`
	// Base is the base model if this entry is a LoRA adapter, and otherwise empty.
	Base core.ModelName `json:"base,omitempty"`
	// Details holds the entry's fields that the gateway repeats in its own list.
	Details listing.Details `json:"-"`
	// Loaded reports that the list says that the model is in memory.
	Loaded bool `json:"-"`

	weights      weights
	defaultSlots bool  // the list shows that the model's slots share a context
	context      int64 // the size that the model will have once it is loaded, or 0
}

// Context returns the tokens that one request may have, or 0 if the list does not say.
func (m *Model) Context() int64 { return cmp.Or(m.Details.Context(), max(0, m.context)) }

// weights holds the fields of a list entry that identify its weights.
type weights struct {
	Root string `json:"root"` // vLLM: the path or repository
	Meta struct {
		Vocabulary int64 `json:"n_vocab"`
		Width      int64 `json:"n_embd"`
		Parameters int64 `json:"n_params"`
		Size       int64 `json:"size"`
	} `json:"meta"` // llama.cpp
}

// FirstName returns the first of the names under which a server lists one model's weights, or "" if the model has only one name.
func FirstName(models []Model, m Model) core.ModelName {
	isSame := func(other Model) bool { return other.Base == "" && other.weights == m.weights }
	hasTwin := slices.ContainsFunc(models, func(other Model) bool { return other.Name != m.Name && isSame(other) })
	if m.Base != "" || m.weights.Root == "" || !hasTwin {
		return ""
	}
	return models[slices.IndexFunc(models, isSame)].Name
}

// List is a server's model list.
type List struct {
	// Engine is the one that the owner of the models suggests.
	Engine Engine
	// Models are named as requests must name them.
	Models []Model
	// Unsupported holds the first few names that were left out because they are not valid model names.
	Unsupported []string
	// Unread is the number of names beyond [MaxListed].
	Unread int

	owner string // of the first model
}

// maxUnsupported limits [List.Unsupported].
const maxUnsupported = 16

// ParseModels parses the response at [ModelsPath]. It skips repeated names.
func ParseModels(body []byte) (List, error) {
	var response struct {
		Object string `json:"object"`
		Data   []struct {
			weights
			ID      core.ModelName   `json:"id"`
			Aliases []core.ModelName `json:"aliases"`
			Parent  core.ModelName   `json:"parent"`
			Owner   string           `json:"owned_by"`
			Status  routerStatus     `json:"status"`
			Context int64            `json:"context_length"`
		} `json:"data"`
	}
	// The error is ignored: invalid JSON leaves all fields empty, and any other error is a type mismatch in
	// an optional field, which an unknown server may define differently. Ollama's empty list has null data.
	if _ = json.Unmarshal(body, &response); response.Data == nil && response.Object != "list" {
		return List{}, errors.New(`the response is not a model list: want {"data": [...]}; check that the port is that of the OpenAI API`)
	}
	list := List{Engine: Named(Generic)}
	for _, m := range response.Data {
		if i := slices.IndexFunc(engines, func(e Engine) bool { return slices.Contains(e.Owners, m.Owner) }); i >= 0 {
			list.Engine = engines[i]
		}
		if list.Engine.Name == LlamaCPP && m.Status.Value != "" {
			list.Engine = Named(LlamaCPPRouter)
		}
	}
	seen := map[core.ModelName]bool{}
	details, isRouter := parseDetails(body), list.Engine.Name == LlamaCPPRouter
	for n, m := range response.Data {
		if m.Parent == m.ID || slices.Contains(m.Aliases, m.Parent) {
			m.Parent = ""
		}
		for _, name := range append([]core.ModelName{m.ID}, m.Aliases...) {
			switch name = list.Engine.requestName(name, m.Parent); {
			case seen[name], isRouter && !m.Status.isOnDisk():
			case name.Valid() && len(list.Models) < MaxListed:
				model := Model{Name: name, Base: m.Parent, Details: details[n], weights: m.weights}
				if isRouter {
					m.Status.describe(&model)
					model.context = cmp.Or(m.Context, model.context)
				}
				list.Models = append(list.Models, model)
			case name.Valid():
				list.Unread++
			case name != "" && len(list.Unsupported) < maxUnsupported:
				list.Unsupported = append(list.Unsupported, fmt.Sprintf("%.256s", name))
			}
			seen[name] = true
		}
	}
	if len(response.Data) > 0 {
		list.owner = response.Data[0].Owner
	}
	if list.owner == dynamoOwner { // Dynamo's order is arbitrary, which must not look like a change
		slices.SortFunc(list.Models, func(a, b Model) int { return cmp.Compare(a.Name, b.Name) })
	}
	return list, nil
}

// ParseLoaded returns the names of the loaded models in the response at [Engine.LoadedPath].
func (e *Engine) ParseLoaded(page []byte) (names []core.ModelName, err error) {
	if e.LoadedPath == ModelsPath {
		list, err := ParseModels(page)
		for _, m := range list.Models {
			if m.Loaded {
				names = append(names, m.Name)
			}
		}
		return names, err
	}
	var list ollama.List
	err = json.Unmarshal(page, &list)
	for _, m := range list.Models {
		names = append(names, m.Name())
	}
	return names, err
}

// As returns the list as that of the given engine.
func (l *List) As(e Engine) List {
	list := *l
	list.Engine = e
	if e.AdapterSelector != "" && l.Engine.AdapterSelector == "" {
		list.Models = slices.Clone(l.Models)
		for i, m := range l.Models {
			list.Models[i].Name = e.requestName(m.Name, m.Base)
		}
	}
	return list
}

// Misses counts, for each model, the consecutive lists that have lacked it.
type Misses map[core.ModelName]int

// listsPerWorker is how many lists in a row, for each worker, must lack a model before it is dropped. A model on a
// single worker is missed that often about once in ten million times.
const listsPerWorker = 16

// Merge returns the list of a whole pool after one of its workers has responded with sample, along with the new misses.
// The order of the models is stable.
func (l *List) Merge(sample List, misses Misses, workers int) (List, Misses) {
	var models []Model
	next := Misses{}
	unseen := Index(sample.Models)
	for _, known := range l.Models {
		if m := unseen[known.Name]; m != nil {
			models = append(models, *m)
			delete(unseen, known.Name)
		} else if missed := misses[known.Name] + 1; missed < listsPerWorker*max(1, workers) {
			models = append(models, known)
			next[known.Name] = missed
		}
	}
	for _, m := range sample.Models {
		if unseen[m.Name] != nil {
			models = append(models, m)
		}
	}
	sample.Models = models[:min(len(models), MaxListed)]
	return sample, next
}

// Info is the response at [Engine.InfoPath].
type Info struct {
	Slots    int    `json:"total_slots"`
	Path     string `json:"model_path"`
	Version  string `json:"weight_version"`
	Template string `json:"chat_template"`
	// Sleeping reports that the engine has unloaded its model, and loads it again for the next request.
	Sleeping bool `json:"is_sleeping"`
	// Models has the digests of Ollama's models, each of which covers the weights, the template and the parameters.
	Models []struct {
		Name   core.ModelName `json:"name"`
		Digest string         `json:"digest"`
	} `json:"models"`
}

// Digests returns the digests that the engine reports by model, or nil. They are as short as ollama list shows them.
func (i Info) Digests() (all map[core.ModelName]string) {
	for _, m := range i.Models {
		if m.Digest == "" {
			continue
		}
		if all == nil {
			all = map[core.ModelName]string{}
		}
		all[m.Name] = fmt.Sprintf("sha256:%.12s", strings.TrimPrefix(m.Digest, "sha256:"))
	}
	return all
}

// Fingerprint identifies a model's weights as far as the engine describes them.
// It ignores what differs between replicas, such as start time, slots and context size.
func (e Engine) Fingerprint(m Model, info Info) core.Fingerprint {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%q %d", []string{e.Name, string(m.Name), m.weights.Root, cmp.Or(info.Digests()[m.Name], info.Path), info.Version, info.Template}, m.weights.Meta)
	return core.Fingerprint{Version: 1, ConfigHash: max(1, h.Sum64())}
}
