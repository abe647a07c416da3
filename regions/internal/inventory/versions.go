package inventory

import (
	"context"
	"encoding/json"
	"net/url"
	"strconv"

	"github.com/rhumb-lb/rhumb/regions"
)

// readVersions returns the versions that a KServe pod has loaded of each of its models. A model whose metadata
// cannot be read keeps its entry from last, if any.
func (v *Inventory) readVersions(ctx context.Context, pod regions.Pod, found *Server, last map[regions.ModelName][]int64) map[regions.ModelName][]int64 {
	var names []regions.ModelName
	if _, ok := wildcard(pod); ok {
		for _, m := range found.Models[:min(len(found.Models), maxModels)] {
			names = append(names, m.Name)
		}
	} else {
		for _, m := range pod.Models {
			names = append(names, m.Name)
		}
	}
	out := map[regions.ModelName][]int64{}
	for _, name := range names {
		if m, _ := findModel(found.Models, name); m.Base != "" {
			continue
		}
		versions := last[name]
		if body, err := v.get(ctx, pod.HTTP, "/v2/models/"+url.PathEscape(string(name))); err == nil {
			versions = parseVersions(body)
		}
		if versions != nil {
			out[name] = versions
		}
	}
	return out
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
