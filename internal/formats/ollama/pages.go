package ollama

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Model is an entry at [TagsPath] or [RunningPath], with all its fields.
type Model map[string]json.RawMessage

// Name returns the model's name, with its tag.
func (m Model) Name() (name core.ModelName) {
	_ = json.Unmarshal(m["name"], &name) // an entry without a name matches no model
	return name
}

// Named returns a copy of the entry under another name.
func (m Model) Named(name core.ModelName) Model {
	renamed := maps.Clone(m)
	renamed["name"], _ = json.Marshal(name) // strings always marshal
	renamed["model"] = renamed["name"]
	return renamed
}

// List is the response at [TagsPath] or [RunningPath].
type List struct {
	Models []Model `json:"models"`
}

// Union returns the entries of several servers' lists, in order. The first server that has a model describes it.
func Union(pages [][]byte) (all []Model) {
	seen := map[core.ModelName]bool{"": true}
	for _, page := range pages {
		var list List
		_ = json.Unmarshal(page, &list) // one server's faulty list must not hide the others
		for _, m := range list.Models {
			if name := m.Name(); !seen[name] {
				seen[name] = true
				all = append(all, m)
			}
		}
	}
	return all
}

// Oldest returns the response at [VersionPath] that has the lowest version, whose features all servers have. pages
// must not be empty.
func Oldest(pages [][]byte) []byte {
	return slices.MinFunc(pages, func(a, b []byte) int { return slices.Compare(release(a), release(b)) })
}

// release returns the major, minor and patch number of a server's version.
func release(page []byte) []int {
	var response struct {
		Version string `json:"version"`
	}
	n := make([]int, 3)
	_ = json.Unmarshal(page, &response)
	_, _ = fmt.Sscanf(strings.TrimPrefix(response.Version, "v"), "%d.%d.%d", &n[0], &n[1], &n[2]) // what is missing is 0
	return n
}
