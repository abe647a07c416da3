// Package listing describes the models of one region. An agent sends its listing to the fleet in its roster, and package
// names combines those of all regions.
package listing

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Listing is what an agent knows of its models. It does not change with load or health.
type Listing struct {
	Models []Model `json:"models,omitempty"`
	// Engines holds the names of the pods' engines, including those without a model.
	Engines []string `json:"engines,omitempty"`
	// Removed holds the latest models that were taken off servers which go on running.
	Removed []core.ModelName `json:"removed,omitempty"`
}

// Model describes a model or a LoRA adapter on all pods of a region.
type Model struct {
	Name core.ModelName `json:"name"`
	// Short is the other name by which its engine's clients know it.
	Short core.ModelName `json:"short,omitempty"`
	// Base is the model whose slots an adapter uses.
	Base core.ModelName `json:"base,omitempty"`
	// APIs holds the names of the pods' ports and engines. It is empty unless a pod is known to have the model.
	APIs []string `json:"apis,omitempty"`
	// HadPods means that a configured model has lost its pods. Its name must not come to mean another model meanwhile.
	HadPods bool `json:"had_pods,omitempty"`
	// Versions holds Triton's loaded versions, and Contexts the context sizes in tokens. Both are sorted, and have
	// [Unknown] for a pod that does not say.
	Versions []int64 `json:"versions,omitempty"`
	Contexts []int64 `json:"contexts,omitempty"`
	Details  Details `json:"details,omitzero"`
	// Weights holds the distinct weights of the pods that name theirs.
	Weights []Weights `json:"weights,omitempty"`
	// NeedsMaxTokens means that an engine ignores max_completion_tokens.
	NeedsMaxTokens bool `json:"needs_max_tokens,omitempty"`
}

// Unknown stands for a version or a context size that a pod does not report.
const Unknown int64 = 0

// IsOnPods reports whether a pod, healthy or not, is known to have the model.
func (m *Model) IsOnPods() bool { return len(m.APIs) > 0 }

// Merge returns the description of the pods of both m and other.
func (m Model) Merge(other Model) Model {
	return Model{
		Name:           cmp.Or(m.Name, other.Name),
		Short:          cmp.Or(m.Short, other.Short),
		Base:           cmp.Or(m.Base, other.Base),
		APIs:           union(m.APIs, other.APIs),
		HadPods:        m.HadPods || other.HadPods,
		Versions:       union(m.Versions, other.Versions),
		Contexts:       union(m.Contexts, other.Contexts),
		Details:        m.Details.Merge(other.Details),
		Weights:        mergeWeights(m.Weights, other.Weights),
		NeedsMaxTokens: m.NeedsMaxTokens || other.NeedsMaxTokens,
	}
}

// union merges two sorted lists. The result may be one of them.
func union[T cmp.Ordered](a, b []T) []T {
	if len(a) == 0 || slices.Equal(a, b) {
		return b
	}
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}
