// Package overlay combines an operator's own settings with a generated configuration, and finds the settings that edits to
// such a configuration amount to. It works on trees without aliases, as strict.ParseYAML returns them, and performs no I/O.
//
// Mappings are merged by key, and lists of named items by name. Any other value replaces the one below it, and null removes it.
package overlay

import (
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// Merge returns base with the settings of own. Either may be nil. It changes neither, but the result shares their nodes.
func Merge(base, own *yaml.Node) *yaml.Node {
	switch {
	case own == nil, isMapping(base) && isBlank(own):
		return base
	case isMapping(own):
		return mergeMappings(base, own)
	case isNamedList(base) && isNamedList(own):
		return mergeLists(base, own)
	default:
		return own
	}
}

// At returns settings that hold one value, at a path such as agent.listen.
func At(path string, value any) *yaml.Node {
	for _, key := range slices.Backward(strings.Split(path, ".")) {
		value = map[string]any{key: value}
	}
	node := new(yaml.Node)
	_ = node.Encode(value) // plain values always encode
	return node
}

// ReplaceStrings changes each string in settings. The items of a list have the list's path.
func ReplaceStrings(settings *yaml.Node, replace func(path, value string) (string, error)) error {
	return replaceStrings(settings, "", replace)
}

func replaceStrings(n *yaml.Node, path string, replace func(path, value string) (string, error)) (err error) {
	switch {
	case isMapping(n):
		for key, value := range entries(n) {
			err = errors.Join(err, replaceStrings(value, strings.TrimPrefix(path+"."+key.Value, "."), replace))
		}
	case n.ShortTag() == "!!str":
		n.Value, err = replace(path, n.Value)
	default:
		for _, item := range n.Content {
			err = errors.Join(err, replaceStrings(item, path, replace))
		}
	}
	return err
}

// Format returns settings as YAML text, which is empty for nil.
func Format(settings *yaml.Node) (string, error) {
	if settings == nil {
		return "", nil
	}
	var text strings.Builder
	e := yaml.NewEncoder(&text)
	e.SetIndent(2)
	err := errors.Join(e.Encode(settings), e.Close())
	return text.String(), err
}

// mergeMappings keeps a key that own has twice, so that the schema check reports it.
func mergeMappings(base, own *yaml.Node) *yaml.Node {
	merged := *own
	merged.Content = nil
	if isMapping(base) {
		merged.Line = base.Line
		for key, value := range entries(base) {
			if valueOf(own, key.Value) == nil {
				merged.Content = append(merged.Content, key, value)
			}
		}
	}
	for key, value := range entries(own) {
		if !isRemoval(value) {
			merged.Content = append(merged.Content, key, Merge(valueOf(base, key.Value), value))
		}
	}
	return &merged
}

// mergeLists keeps a name that own has twice, likewise.
func mergeLists(base, own *yaml.Node) *yaml.Node {
	merged := *base
	merged.Content = slices.Clone(base.Content)
	for _, item := range own.Content {
		if i := indexOf(base, nameOf(item)); i >= 0 && merged.Content[i] == base.Content[i] {
			merged.Content[i] = Merge(base.Content[i], item)
		} else {
			merged.Content = append(merged.Content, item)
		}
	}
	return &merged
}

// entries yields the keys and values of a mapping. Any other node has none.
func entries(n *yaml.Node) func(yield func(key, value *yaml.Node) bool) {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; isMapping(n) && i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}

func valueOf(mapping *yaml.Node, name string) *yaml.Node {
	for key, value := range entries(mapping) {
		if spelling.FoldKey(key.Value) == spelling.FoldKey(name) {
			return value
		}
	}
	return nil
}

func nameOf(item *yaml.Node) string {
	if name := valueOf(item, "name"); name != nil {
		return name.Value
	}
	return ""
}

func indexOf(list *yaml.Node, name string) int {
	return slices.IndexFunc(list.Content, func(item *yaml.Node) bool { return nameOf(item) == name })
}

func isMapping(n *yaml.Node) bool { return n != nil && n.Kind == yaml.MappingNode }

func isNamedList(n *yaml.Node) bool {
	return n != nil && n.Kind == yaml.SequenceNode && len(n.Content) > 0 && indexOf(n, "") < 0
}

const nullTag = "!!null"

// isBlank reports whether a key has nothing after its colon, as when all its settings are commented out.
func isBlank(n *yaml.Node) bool { return n.Tag == nullTag && n.Value == "" }

func isRemoval(n *yaml.Node) bool { return n.Tag == nullTag && n.Value != "" }
