package engine

import (
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ByName holds the models of a list by their names.
type ByName map[core.ModelName]*Model

// Index returns the models by name. The result points into models.
func Index(models []Model) ByName {
	byName := make(ByName, len(models))
	for i := range models {
		byName[models[i].Name] = &models[i]
	}
	return byName
}

// BaseOf returns the base model of a listed adapter, and "" for any other name.
func (b ByName) BaseOf(name core.ModelName) core.ModelName {
	if m := b[name]; m != nil {
		return m.Base
	}
	return ""
}

// Find returns the listed model that the engine runs for a request with the given name.
func (e *Engine) Find(listed ByName, name core.ModelName) (Model, bool) {
	m := listed[name]
	if m == nil {
		m = listed[name+core.ModelName(e.DefaultTag)]
	}
	if m == nil {
		return Model{}, false
	}
	return *m, true
}

// ShortName returns the other name by which clients know a model, or "": its name without the default tag, or an
// adapter's without its base model.
func (e Engine) ShortName(m Model) core.ModelName {
	short := m.Name
	switch {
	case m.Base == "" && e.DefaultTag != "":
		short = core.ModelName(strings.TrimSuffix(string(m.Name), e.DefaultTag))
	case m.Base != "" && e.AdapterSelector != "":
		short = core.ModelName(strings.TrimPrefix(string(m.Name), string(m.Base)+e.AdapterSelector))
	}
	if short == m.Name {
		return ""
	}
	return short
}

// requestName returns the name that selects a listed model in a request. An engine with an AdapterSelector would
// answer a request for an adapter's listed name with the base model.
func (e Engine) requestName(listed, base core.ModelName) core.ModelName {
	if base == "" || listed == "" || e.AdapterSelector == "" {
		return listed
	}
	return base + core.ModelName(e.AdapterSelector) + listed
}

// UnsupportedName returns the error for a listed name that is not a valid model name.
func UnsupportedName(name string) error {
	return fmt.Errorf("model name %.255q is not supported: use up to 255 letters, digits and . _ - : / @ + "+
		"(set --alias in llama.cpp, --served-model-name in vLLM)", name)
}

// OllamaShortName returns the other name for which Ollama runs a model, or "".
func OllamaShortName(model core.ModelName) core.ModelName {
	return Named(Ollama).ShortName(Model{Name: model})
}

// SGLangAdapterName returns the name that selects an adapter in SGLang.
func SGLangAdapterName(adapter, base core.ModelName) core.ModelName {
	return Named(SGLang).requestName(adapter, base)
}
