package engine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
)

// Find returns the listed model that the engine runs for a request with the given name.
func (e Engine) Find(models []Model, name regions.ModelName) (Model, bool) {
	for _, want := range [...]regions.ModelName{name, name + regions.ModelName(e.DefaultTag)} {
		if i := slices.IndexFunc(models, func(m Model) bool { return m.Name == want }); i >= 0 {
			return models[i], true
		}
	}
	return Model{}, false
}

// ShortName returns the other name by which clients know a model, or "": its name without the default tag, or an
// adapter's without its base model.
func (e Engine) ShortName(m Model) regions.ModelName {
	short, found := "", false
	switch {
	case m.Base == "" && e.DefaultTag != "":
		short, found = strings.CutSuffix(string(m.Name), e.DefaultTag)
	case m.Base != "" && e.AdapterSelector != "":
		short, found = strings.CutPrefix(string(m.Name), string(m.Base)+e.AdapterSelector)
	}
	if !found {
		return ""
	}
	return regions.ModelName(short)
}

// requestName returns the name that selects a listed model in a request. An engine with an AdapterSelector would
// answer a request for an adapter's listed name with the base model.
func (e Engine) requestName(listed, base regions.ModelName) regions.ModelName {
	if base == "" || listed == "" || e.AdapterSelector == "" {
		return listed
	}
	return base + regions.ModelName(e.AdapterSelector) + listed
}

// UnsupportedName returns the error for a listed name that is not a valid model name.
func UnsupportedName(name string) error {
	return fmt.Errorf("model name %.255q is not supported: use up to 255 letters, digits and . _ - : / @ + "+
		"(set --alias in llama.cpp, --served-model-name in vLLM)", name)
}
