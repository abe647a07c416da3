package overlay

import (
	"testing"

	"go.yaml.in/yaml/v3"
)

func tree(t *testing.T, text string) *yaml.Node {
	t.Helper()
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		t.Fatal(err)
	}
	if len(doc.Content) == 0 {
		return nil
	}
	return doc.Content[0]
}

const generated = "{log: {level: info}, agent: {listen: [a, b], models: [{name: x, slots: 1}, {name: y}]}}"

func TestMergeAndItsInverse(t *testing.T) {
	for own, want := range map[string]string{
		"":                       generated,
		"agent:":                 generated,
		"{log: null}":            "{agent: {listen: [a, b], models: [{name: x, slots: 1}, {name: y}]}}",
		"{agent: {listen: [c]}}": "{log: {level: info}, agent: {listen: [c], models: [{name: x, slots: 1}, {name: y}]}}",
		"{agent: {models: [{name: y, slots: 2}, {name: z}]}}": "{log: {level: info}, agent: {listen: [a, b], " +
			"models: [{name: x, slots: 1}, {name: y, slots: 2}, {name: z}]}}",
	} {
		base := tree(t, generated)
		if !Equal(Merge(base, tree(t, own)), tree(t, want)) || !Equal(base, tree(t, generated)) {
			t.Errorf("%q does not give %s, or changes the base", own, want)
		}
		if _, isExact := Diff(base, tree(t, want)); !isExact {
			t.Errorf("no own settings give %s", want)
		}
	}
}

func TestARemovedItemHasNoOwnSettings(t *testing.T) {
	if _, isExact := Diff(tree(t, "{models: [{name: x}, {name: y}]}"), tree(t, "{models: [{name: x}]}")); isExact {
		t.Error("the difference is called exact")
	}
}

func TestHides(t *testing.T) {
	before, after := tree(t, "{gossip: {seeds: [a], bind: x}}"), tree(t, "{gossip: {seeds: [a, b], bind: x}}")
	for own, want := range map[string]bool{
		"{gossip: {bind: y}}": false, "{gossip: {seeds: [a, b]}}": false, "{gossip: {seeds: [c]}}": true, "{gossip: null}": true,
	} {
		if got := Hides(tree(t, own), before, after); got != want {
			t.Errorf("%s: got %v", own, got)
		}
	}
}
