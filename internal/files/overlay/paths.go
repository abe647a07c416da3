package overlay

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Tree holds settings, for packages that leave reading YAML to this one and to package strict.
type Tree = yaml.Node

// Get returns the value at a path such as agent.listen, or nil.
func Get(settings *yaml.Node, path string) *yaml.Node {
	for key := range strings.SplitSeq(path, ".") {
		settings = valueOf(settings, key)
	}
	return settings
}

// Strings returns the items of the list at a path.
func Strings(settings *yaml.Node, path string) (items []string) {
	if list := Get(settings, path); list != nil {
		for _, item := range list.Content {
			items = append(items, item.Value)
		}
	}
	return items
}

// Remove deletes the value at a path, and each mapping that this leaves empty. It reports whether there was a value.
func Remove(settings *yaml.Node, path string) bool {
	key, rest, isNested := strings.Cut(path, ".")
	value := valueOf(settings, key)
	if value == nil || isNested && !Remove(value, rest) {
		return false
	}
	if !isNested || len(value.Content) == 0 {
		i := slices.Index(settings.Content, value)
		settings.Content = slices.Delete(settings.Content, i-1, i+1)
	}
	return true
}
