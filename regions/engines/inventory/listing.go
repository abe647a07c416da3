package inventory

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// withAdapterNames returns a copy of a pod's configured models, in which an adapter that is configured by its short
// name has the name that selects it on the pod's engine.
func (s *state) withAdapterNames(configured []core.PodModel) []core.PodModel {
	isConfigured := namesOf(configured)
	replaced := map[core.ModelName]bool{}
	var full []core.PodModel
	for _, m := range s.server.Models {
		short := s.server.Engine.ShortName(m)
		if m.Base == "" || !isConfigured[short] {
			continue
		}
		replaced[short] = true
		if !isConfigured[m.Name] {
			full = append(full, core.PodModel{Name: m.Name})
		}
	}
	models := slices.DeleteFunc(slices.Clone(configured), func(c core.PodModel) bool { return replaced[c.Name] })
	return append(models, full...)
}

// describe adds the models that one pod has to c.Described.
func (c *Catalog) describe(server *Server, served engine.ByName, pod core.Pod) {
	apis := apisOf(server, pod)
	for _, configured := range pod.Models {
		name := configured.Name
		m, listed := server.Engine.Find(served, name)
		if !listed && !server.KServe && !server.unlisted {
			continue
		}
		found := listing.Model{Name: name, APIs: apis, Details: m.Details, NeedsMaxTokens: server.Engine.NeedsMaxTokens}
		found.Contexts = []int64{c.Contexts[core.BackendID{Pod: pod.ID, Model: cmp.Or(m.Base, name)}]}
		if versions := server.versions[name]; versions != nil {
			found.Versions = slices.Sorted(slices.Values(versions))
		} else if server.KServe {
			found.Versions = []int64{listing.Unknown}
		}
		if path := cmp.Or(server.digests[m.Name], server.weights.Path, m.Details.Root); path != "" && m.Base == "" {
			found.Weights = []listing.Weights{{Path: path, Version: server.weights.Version, Bytes: m.Details.Bytes()}}
		}
		if m.Name == name {
			found.Short = server.Engine.ShortName(m)
		}
		c.Described[name] = c.Described[name].Merge(found)
	}
}

// weightsIn returns the weights that an engine names in its description of itself.
func weightsIn(info engine.Info) listing.Weights {
	if info.Version == "default" { // SGLang was given no version
		return listing.Weights{Path: info.Path}
	}
	return listing.Weights{Path: info.Path, Version: info.Version}
}

// apisOf returns [listing.Model.APIs] for a pod.
func apisOf(server *Server, pod core.Pod) (apis []string) {
	for _, port := range [...]core.Frontend{core.HTTP, core.GRPC, core.OpenAI} {
		if pod.At(port).IsValid() {
			apis = append(apis, port.String())
		}
	}
	if server.Engine.Name != "" {
		apis = append(apis, server.Engine.Name)
	}
	slices.Sort(apis)
	return slices.Compact(apis)
}

// listsOwnModels reports whether a model that is missing from the server's list has been taken off it. A router also
// drops a model whose workers are gone.
func (s *Server) listsOwnModels() bool { return s.identified() && s.Engine.Router == nil }
