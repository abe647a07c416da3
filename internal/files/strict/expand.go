package strict

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// Nested aliases can make a tiny file expand exponentially, so the copies are limited to
// maxExpansion bytes. Each copied key or value counts as its length plus nodeCost, which allows
// about 100,000 of them.
const (
	maxExpansion = 4 << 20
	nodeCost     = 32
)

// expander replaces aliases and merge keys in one document.
type expander struct {
	copied int                 // bytes added by aliases so far
	open   map[*yaml.Node]bool // the current node and its ancestors
}

// expand rewrites the tree below root in place and returns it. root may be nil.
func expand(root *yaml.Node) (*yaml.Node, *Problem) {
	if root == nil {
		return nil, nil
	}
	e := expander{open: map[*yaml.Node]bool{}}
	if p := e.walk(root); p != nil {
		return nil, p
	}
	if root.Kind == yaml.MappingNode {
		var kept []*yaml.Node
		for pair := range slices.Chunk(root.Content, 2) {
			if !strings.HasPrefix(spelling.FoldKey(pair[0].Value), "x_") || !hasAnchor(pair[1]) {
				kept = append(kept, pair...)
			}
		}
		root.Content = kept
	}
	return root, nil
}

func hasAnchor(n *yaml.Node) bool { return n.Anchor != "" || slices.ContainsFunc(n.Content, hasAnchor) }

// knownTags lists the tags that the decoder understands. Ignoring any other, such as !ENV or
// !include, would misread its value.
var knownTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!timestamp", "!!null", "!!map", "!!seq", "!!merge"}

// brokenKey matches a key whose colon is followed by a non-breaking space, as in text copied from a
// web page. YAML reads such a key and its value as one string.
var brokenKey = regexp.MustCompile(`^[\w-]+:\x{a0}`)

// walk expands n and its descendants in document order. An anchor precedes its aliases, so the
// target of an alias has already been expanded, unless it contains the alias.
func (e *expander) walk(n *yaml.Node) *Problem {
	if n.Kind == yaml.AliasNode {
		return e.replaceAlias(n)
	}
	if !slices.Contains(knownTags, n.ShortTag()) {
		return problemAt(n.Line, fmt.Sprintf("the YAML tag %.64s is not supported", n.ShortTag()), "remove the tag and write the value itself")
	}
	if n.Style == 0 && brokenKey.MatchString(n.Value) {
		return problemAt(n.Line, "a non-breaking space follows the key", nonBreakingRemedy)
	}
	e.open[n] = true
	defer delete(e.open, n)
	for _, child := range n.Content {
		if p := e.walk(child); p != nil {
			return p
		}
	}
	if n.Kind == yaml.MappingNode {
		return merge(n)
	}
	return nil
}

func (e *expander) replaceAlias(n *yaml.Node) *Problem {
	line := n.Line
	if e.open[n.Alias] {
		return problemAt(line, fmt.Sprintf("the alias *%.64s is inside its own anchor", n.Value), "write the value out")
	}
	*n = *e.copy(n.Alias)
	n.Line = line
	if e.copied > maxExpansion {
		return problemAt(line, fmt.Sprintf("YAML aliases add more than %d MiB to the file", maxExpansion>>20), "use fewer or smaller aliases")
	}
	return nil
}

// copy returns a deep copy of n, which is incomplete if it exceeds maxExpansion.
func (e *expander) copy(n *yaml.Node) *yaml.Node {
	out := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value, Line: n.Line, Column: n.Column}
	e.copied += nodeCost + len(n.Value)
	for _, child := range n.Content {
		if e.copied > maxExpansion {
			break
		}
		out.Content = append(out.Content, e.copy(child))
	}
	return out
}

// merge replaces the "<<" keys of a mapping with the entries of the mappings that they name. The
// mapping's own keys take precedence, then earlier sources over later ones.
func merge(n *yaml.Node) *Problem {
	var entries, sources []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		switch key, value := pair[0], pair[1]; {
		case key.Tag != "!!merge":
			entries = append(entries, key, value)
		case value.Kind == yaml.SequenceNode:
			sources = append(sources, value.Content...)
		default:
			sources = append(sources, value)
		}
	}
	// setBy maps each key to the mapping that supplies it. A key that one mapping repeats is kept
	// twice, so that the decoder reports the duplicate.
	setBy := map[string]*yaml.Node{}
	for pair := range slices.Chunk(entries, 2) {
		setBy[spelling.FoldKey(pair[0].Value)] = n
	}
	for _, source := range sources {
		if source.Kind != yaml.MappingNode {
			return problemAt(source.Line, "the value of << is not a mapping", "name the anchor of a mapping, as in <<: *defaults")
		}
		for pair := range slices.Chunk(source.Content, 2) {
			if key := spelling.FoldKey(pair[0].Value); setBy[key] == nil || setBy[key] == source {
				entries, setBy[key] = append(entries, pair...), source
			}
		}
	}
	n.Content = entries
	return nil
}
