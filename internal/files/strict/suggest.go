package strict

import (
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// unknownKeyRemedy returns the remedy for a key that a mapping of type t lacks.
func unknownKeyRemedy(name string, t reflect.Type, style yaml.Style) string {
	isDigits := name != "" && strings.Trim(name, "0123456789") == ""
	if isDigits && style&yaml.FlowStyle != 0 {
		return "a comma ends a value between braces, so write numbers like 5000 or 0.20"
	}
	known := keysOf(t)
	if best := spelling.Nearest(name, known); best != "" {
		return "did you mean " + best + "?"
	}
	remedy := "valid keys are " + strings.Join(known, ", ")
	if parents := parentsOf(name, t); len(parents) > 0 {
		return "it may belong under " + strings.Join(parents, " or ") + "; here, " + remedy
	}
	return remedy
}

// parentsOf returns the keys of t whose own mappings have the key name.
func parentsOf(name string, t reflect.Type) (parents []string) {
	for _, f := range fieldsOf(t) {
		if IsMapping(f.typ) && slices.Contains(keysOf(f.typ), name) {
			parents = append(parents, f.key)
		}
	}
	return parents
}
