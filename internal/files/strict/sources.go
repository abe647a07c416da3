package strict

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// ownLines is added to the line numbers of an overlay, so that a number also tells the file. No file has so many lines.
const ownLines = 1 << 28

// noFile is the source of a problem in a document that has no name.
const noFile = "flags and environment"

// Overlay makes [Document.Decode] merge the settings of a second file over those that it is given.
func (d *Document) Overlay(name string, data []byte) {
	root, p := ParseYAML(data)
	d.ownName, d.own = name, root
	if p != nil {
		d.reject(ownLines+p.Line, "", p.What, p.Remedy)
	}
	if root != nil {
		shiftLines(root)
	}
}

func shiftLines(n *yaml.Node) {
	n.Line += ownLines
	for _, child := range n.Content {
		shiftLines(child)
	}
}

// Imply makes [Document.Decode] add an empty section, unless the document has that section or one of its alternatives.
func (d *Document) Imply(section string, alternatives ...string) {
	d.implied = append([]string{section}, alternatives...)
}

func (d *Document) withImplied(root *yaml.Node) *yaml.Node {
	if d.implied == nil || root != nil && root.Kind != yaml.MappingNode {
		return root
	}
	if root == nil {
		root = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: 1}
	}
	for i := 0; i < len(root.Content); i += 2 {
		if slices.Contains(d.implied, spelling.FoldKey(root.Content[i].Value)) {
			return root
		}
	}
	key := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: d.implied[0], Line: 1}
	root.Content = append(root.Content, key, &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: 1})
	return root
}

// At returns a problem at a line that [Document.Line] has returned.
func (d *Document) At(line int, path, what, remedy string) Problem {
	p := Problem{Source: d.name, Line: max(line, 1), Path: path, What: what, Remedy: remedy}
	switch {
	case line >= ownLines:
		p.Source, p.Line = d.ownName, line-ownLines
	case d.name == "":
		p.Source, p.Line = noFile, 0
	}
	return p
}
