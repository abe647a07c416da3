package strict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Problem is one error or warning.
type Problem struct {
	Source string `json:"source"`         // the file, "env RHUMB_X" or "flag --set"; empty for a value built in Go
	Line   int    `json:"line,omitempty"` // 1-based; 0 for a variable or flag
	Path   string `json:"path,omitempty"` // the key, as in zone.ns[0].name; empty for the file as a whole
	What   string `json:"what"`           // description of the problem
	Remedy string `json:"remedy"`         // how to fix it
}

// String returns "FILE:LINE: path: problem; remedy".
func (p Problem) String() string {
	var b strings.Builder
	b.WriteString(p.Source)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d", p.Line)
	}
	if p.Source != "" {
		b.WriteString(": ")
	}
	if p.Path != "" {
		b.WriteString(p.Path + ": ")
	}
	b.WriteString(p.What)
	if p.Remedy != "" {
		b.WriteString("; " + p.Remedy)
	}
	return b.String()
}

// Problems is an ordered list: the main file's problems by line, then those of referenced files,
// then those of variables and flags.
type Problems []Problem

// Error returns one problem per line.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// maxProblems is the maximum number of problems reported. It keeps the report short when an unrelated file
// is loaded by mistake.
const maxProblems = 50

// sorted puts the problems in the order described at [Problems] and truncates the list to maxProblems.
func (ps Problems) sorted(file string) Problems {
	rank := func(p Problem) int {
		switch {
		case p.Line == 0:
			return 2
		case p.Source != file:
			return 1
		default:
			return 0
		}
	}
	slices.SortStableFunc(ps, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a.Source, b.Source), cmp.Compare(a.Line, b.Line))
	})
	if more := len(ps) - maxProblems; more > 0 {
		ps = append(ps[:maxProblems:maxProblems], Problem{
			Source: file, What: fmt.Sprintf("%d more problems", more), Remedy: "fix the ones above first",
		})
	}
	return ps
}
