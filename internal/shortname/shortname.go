// Package shortname derives the shorter names by which clients know the models of some engines. Routing and prices share
// these rules.
package shortname

import (
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// DefaultTag is the tag of an Ollama model whose name has none.
	DefaultTag = ":latest"
	// AdapterSelector joins the names of a base model and an adapter in SGLang.
	AdapterSelector = ":"
)

// Untagged returns a name without [DefaultTag], or the name itself if it has none.
func Untagged(name regions.ModelName) regions.ModelName {
	return regions.ModelName(strings.TrimSuffix(string(name), DefaultTag))
}

// OfAdapter returns an adapter's name without its base model, or the name itself if it does not begin with that.
func OfAdapter(name, base regions.ModelName) regions.ModelName {
	if base == "" {
		return name
	}
	return regions.ModelName(strings.TrimPrefix(string(name), string(base)+AdapterSelector))
}
