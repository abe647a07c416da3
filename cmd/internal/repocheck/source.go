package repocheck

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
)

// Source is one parsed Go file.
type Source struct {
	Path      string // relative to the module, with slashes
	Fset      *token.FileSet
	File      *ast.File
	Generated bool
}

// ParseSource parses a file's text.
func ParseSource(name string, text []byte) (Source, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return Source{}, err
	}
	return Source{name, fset, file, ast.IsGenerated(file)}, nil
}

// IsTest reports whether the file is compiled for tests only.
func (s Source) IsTest() bool { return strings.HasSuffix(s.Path, "_test.go") }

// Dir returns the file's directory relative to the module.
func (s Source) Dir() string { return path.Dir(s.Path) }

// at returns the position of n as file:line:column.
func (s Source) at(n ast.Node) string { return s.Fset.Position(n.Pos()).String() }

// CheckGoroutines requires a leak check in every package that starts a goroutine, and forbids
// goroutines in pure packages.
func CheckGoroutines(sources []Source) []string {
	var found []string
	starts, checked := map[string]string{}, map[string]bool{}
	for _, s := range sources {
		if s.IsTest() {
			checked[s.Dir()] = checked[s.Dir()] || mentions(s.File, "goleak", "VerifyTestMain")
			continue
		}
		if n := goroutine(s.File); n != nil {
			starts[s.Dir()] = s.at(n)
		}
	}
	for dir, at := range starts {
		if slices.Contains(pure, dir) {
			found = append(found, violate(at, "starts a goroutine in a pure package; move it to the caller"))
		}
		if !checked[dir] {
			found = append(found, violate(at, "starts a goroutine, but the package's tests have no TestMain with goleak.VerifyTestMain; add it"))
		}
	}
	return found
}

// goroutine finds the first place that starts a goroutine: a go statement, or
// the Go method of a group (sync.WaitGroup, errgroup) with one function.
func goroutine(file *ast.File) (found ast.Node) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = n
		case *ast.CallExpr:
			if sel, ok := n.Fun.(*ast.SelectorExpr); ok && sel.Sel.Name == "Go" && len(n.Args) == 1 {
				found = n
			}
		}
		return found == nil
	})
	return found
}

// mentions reports whether the file uses pkg.name.
func mentions(file *ast.File, pkg, name string) (found bool) {
	ast.Inspect(file, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok && sel.Sel.Name == name {
			if id, ok := sel.X.(*ast.Ident); ok && id.Name == pkg {
				found = true
			}
		}
		return !found
	})
	return found
}
