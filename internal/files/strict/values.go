package strict

import (
	"encoding/json"
	"slices"

	"go.yaml.in/yaml/v3"
)

// Values decodes YAML that Rhumb has written into maps, lists and strings. Numbers and Booleans keep their text, as a
// [json.RawMessage], so that no amount is rounded.
func Values(text string) (any, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil || len(doc.Content) == 0 {
		return map[string]any{}, err
	}
	return exactValue(doc.Content[0]), nil
}

func exactValue(n *yaml.Node) any {
	switch n.Tag {
	case "!!map":
		fields := map[string]any{}
		for pair := range slices.Chunk(n.Content, 2) {
			fields[pair[0].Value] = exactValue(pair[1])
		}
		return fields
	case "!!seq":
		items := make([]any, len(n.Content))
		for i, item := range n.Content {
			items[i] = exactValue(item)
		}
		return items
	case "!!int", "!!float", "!!bool":
		return json.RawMessage(n.Value)
	default:
		return n.Value
	}
}
