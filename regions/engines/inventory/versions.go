package inventory

import (
	"context"
	"encoding/json"
	"net/url"
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// readVersions returns the versions that a KServe pod has loaded of each of its models. They come from the index or, if
// that lacks them, from the metadata of a few models in turn. Any other model keeps its last entry.
func (inv *Inventory) readVersions(ctx context.Context, last *state, found *Server) map[core.ModelName][]int64 {
	out := map[core.ModelName][]int64{}
	var unknown []core.ModelName
	for _, name := range kserveModels(last.pod, found.Models) {
		versions := found.index[name]
		if versions == nil && !found.index.lacks(name) {
			versions, unknown = last.server.versions[name], append(unknown, name)
		}
		if versions != nil {
			out[name] = versions
		}
	}
	turn := last.versionsRead
	for range min(len(unknown), modelsPerRound) {
		name := unknown[turn%len(unknown)]
		turn++
		body, err := inv.get(ctx, last.pod.HTTP, "/v2/models/"+url.PathEscape(string(name)))
		if err != nil {
			continue
		}
		if out[name] = parseVersions(body); out[name] == nil {
			delete(out, name)
		}
	}
	inv.updateAt(last.pod.HTTP, func(s *state) { s.versionsRead = turn })
	return out
}

// kserveModels returns the names that a pod may serve, other than those of adapters. listed is its list of models.
func kserveModels(pod core.Pod, listed []engine.Model) (names []core.ModelName) {
	if own := renamedModel(&pod, &Server{Models: listed}); own != "" {
		return []core.ModelName{own}
	}
	if _, ok := wildcard(pod); ok {
		for _, m := range listed {
			if m.Base == "" {
				names = append(names, m.Name)
			}
		}
		return names
	}
	byName := engine.Index(listed)
	for _, m := range pod.Models {
		if byName.BaseOf(m.Name) == "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// parseVersions returns the versions in a model's metadata, or nil if it has none or they are not numbers.
func parseVersions(body []byte) (versions []int64) {
	var metadata struct{ Versions []string }
	if json.Unmarshal(body, &metadata) != nil {
		return nil
	}
	for _, text := range metadata.Versions {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil
		}
		versions = append(versions, n)
	}
	return versions
}
