package engine

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// nimPrefix, followed by an engine's name, names a NIM that is only a proxy for that engine, as those of release 2 are.
const nimPrefix = NIM + "/"

// nimEngines are the engines that such a NIM may run.
var nimEngines = []string{VLLM, SGLang}

// NIMOf returns the row of a NIM by its metrics page or, while that has no gauges, by the engine that its model list names.
func NIMOf(page []byte, listed Engine) Engine {
	for _, name := range nimEngines {
		if inner := Named(name); inner.Metrics.AreOn(page) {
			return nimAround(inner)
		}
	}
	if nim := Named(NIM); nim.Metrics.AreOn(page) || !slices.Contains(nimEngines, listed.Name) {
		return nim
	}
	return nimAround(listed)
}

// nimAround returns an engine's row with the paths of NIM's proxy.
func nimAround(e Engine) Engine {
	nim := Named(NIM)
	e.Name = nimPrefix + e.Name
	e.HealthPath, e.UnreadyMeansPaused = nim.HealthPath, false
	e.InfoPath, e.OldInfoPath = "", ""
	e.Metrics.Path = nim.Metrics.Path
	return e
}

// WithInputTypes adds the unlisted names by which OpenAI's clients give an embedding NIM the input_type. Like adapters,
// they share their model's slots and reach the pod unchanged.
func WithInputTypes(models []Model) []Model {
	all, listed := slices.Clone(models), Index(models)
	for _, m := range models {
		for _, suffix := range [...]core.ModelName{"-query", "-passage"} {
			if name := m.Name + suffix; m.Base == "" && listed[name] == nil && name.Valid() {
				all = append(all, Model{Name: name, Base: m.Name, Details: m.Details})
			}
		}
	}
	return all
}
