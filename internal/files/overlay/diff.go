package overlay

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// Diff returns the own settings that turn base into edited, or nil if both have the same settings. isExact is false if no own
// settings can do that, as after a named item was removed from a list.
func Diff(base, edited *yaml.Node) (own *yaml.Node, isExact bool) {
	own = diff(base, edited)
	return own, Equal(Merge(base, own), edited)
}

func diff(base, edited *yaml.Node) *yaml.Node {
	switch {
	case Equal(base, edited):
		return nil
	case isMapping(base) && isMapping(edited):
		return diffMappings(base, edited)
	case isNamedList(base) && isNamedList(edited):
		return diffLists(base, edited)
	default:
		return edited
	}
}

func diffMappings(base, edited *yaml.Node) *yaml.Node {
	own := &yaml.Node{Kind: yaml.MappingNode, Style: edited.Style}
	for key, value := range entries(edited) {
		if changed := diff(valueOf(base, key.Value), value); changed != nil {
			own.Content = append(own.Content, scalar(key.Tag, key.Value), changed)
		}
	}
	for key := range entries(base) {
		if valueOf(edited, key.Value) == nil {
			own.Content = append(own.Content, scalar(key.Tag, key.Value), scalar(nullTag, "null"))
		}
	}
	return own
}

func diffLists(base, edited *yaml.Node) *yaml.Node {
	own := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range edited.Content {
		i := indexOf(base, nameOf(item))
		if i < 0 {
			own.Content = append(own.Content, item)
		} else if changed := diff(base.Content[i], item); changed != nil {
			changed.Content = slices.Insert(changed.Content, 0, scalar("!!str", "name"), valueOf(item, "name"))
			own.Content = append(own.Content, changed)
		}
	}
	return own
}

func scalar(tag, value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: value}
}

// Equal reports whether two trees have the same settings, whatever their comments, quotes and order of keys.
func Equal(a, b *yaml.Node) bool {
	switch {
	case a == nil || b == nil:
		return a == b
	case a.Kind != b.Kind || len(a.Content) != len(b.Content):
		return false
	case !isMapping(a):
		return a.Value == b.Value && slices.EqualFunc(a.Content, b.Content, Equal)
	}
	for key, value := range entries(a) {
		if !Equal(value, valueOf(b, key.Value)) {
			return false
		}
	}
	return true
}

// Hides reports whether own replaces or removes a value in which two generated configurations differ.
func Hides(own, before, after *yaml.Node) bool {
	switch {
	case Equal(before, after):
		return false
	case isMapping(own):
		for key, value := range entries(own) {
			if Hides(value, valueOf(before, key.Value), valueOf(after, key.Value)) {
				return true
			}
		}
		return before != nil && after == nil // own would keep a part of what the update removes
	case isNamedList(own) && (before == nil || isNamedList(before)) && isNamedList(after):
		return slices.ContainsFunc(own.Content, func(item *yaml.Node) bool {
			return Hides(item, itemOf(before, nameOf(item)), itemOf(after, nameOf(item)))
		})
	default:
		return own != nil && !Equal(own, after)
	}
}

func itemOf(list *yaml.Node, name string) *yaml.Node {
	if list == nil || indexOf(list, name) < 0 {
		return nil
	}
	return list.Content[indexOf(list, name)]
}
