// Apicheck compares the public API of the module in the current directory with the
// baselines of its releases. It fails if apidiff finds an incompatible change, or if
// an exported name is neither in a baseline nor in the file LIST.
//
// Usage:
//
//	apicheck -added LIST BASELINE...
//	apicheck -w BASELINE
//
// Unlike the apidiff command, it reports changes in its exit status and writes a
// compact baseline without source paths.
package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

// A baseline is the gzipped export data of one synthetic package that declares
// every exported object under the name "Name import/path". Exporting each package
// separately would repeat the types they share, at many times the size.
const bundlePath = "bundle"

func main() {
	list := flag.String("added", "", "the file that lists the names exported since the last release")
	update := flag.Bool("w", false, "write the baseline instead of comparing with it")
	flag.Parse()
	var err error
	switch {
	case *update && flag.NArg() == 1:
		err = write(flag.Arg(0))
	case !*update && *list != "" && flag.NArg() > 0:
		err = check(*list, flag.Args())
	default:
		fmt.Fprintln(os.Stderr, "usage: apicheck -added LIST BASELINE...\n       apicheck -w BASELINE")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

// load returns the packages that other modules can import, and the module's path. The
// path in the result is left empty so that apidiff matches packages by their full import paths.
func load() (m *apidiff.Module, module string, err error) {
	all, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes | packages.NeedModule}, "./...")
	if err != nil {
		return nil, "", err
	}
	if packages.PrintErrors(all) > 0 {
		return nil, "", errors.New("the module does not compile")
	}
	m = new(apidiff.Module)
	for _, p := range all {
		module = p.Module.Path
		if p.Name != "main" && !strings.Contains(p.PkgPath+"/", "/internal/") {
			m.Packages = append(m.Packages, p.Types)
		}
	}
	return m, module, nil
}

// redeclare returns a copy of obj with another package and name. A type becomes
// a variable of that type, which brings its declaration into the export data.
func redeclare(obj types.Object, p *types.Package, name string) types.Object {
	switch obj := obj.(type) {
	case *types.Const:
		return types.NewConst(token.NoPos, p, name, obj.Type(), obj.Val())
	case *types.Func:
		return types.NewFunc(token.NoPos, p, name, obj.Signature())
	default:
		return types.NewVar(token.NoPos, p, name, obj.Type())
	}
}

func write(file string) error {
	m, _, err := load()
	if err != nil {
		return err
	}
	bundle := types.NewPackage(bundlePath, bundlePath)
	for _, p := range m.Packages {
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				bundle.Scope().Insert(redeclare(p.Scope().Lookup(name), bundle, name+" "+p.Path()))
			}
		}
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if err := errors.Join(gcexportdata.Write(w, token.NewFileSet(), bundle), w.Close()); err != nil {
		return err
	}
	return os.WriteFile(file, out.Bytes(), 0o644)
}

func read(file string) (*apidiff.Module, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	imports := map[string]*types.Package{}
	bundle, err := gcexportdata.Read(r, token.NewFileSet(), imports, bundlePath)
	if err != nil {
		return nil, err
	}
	var m apidiff.Module
	for _, key := range bundle.Scope().Names() {
		name, from, _ := strings.Cut(key, " ")
		if imports[from] == nil {
			imports[from] = types.NewPackage(from, path.Base(from))
		}
		p := imports[from]
		if !slices.Contains(m.Packages, p) {
			m.Packages = append(m.Packages, p)
		}
		if p.Scope().Lookup(name) == nil { // Read has already declared the types.
			p.Scope().Insert(redeclare(bundle.Scope().Lookup(key), p, name))
		}
	}
	return &m, nil
}

// check compares the module with each baseline, and its unreleased names with the list.
func check(list string, baselines []string) error {
	current, module, err := load()
	if err != nil {
		return err
	}
	names := exportedNames(current, module)
	added := maps.Clone(names)
	for _, file := range baselines {
		released, err := read(file)
		if err != nil {
			return fmt.Errorf("read baseline: %w", err)
		}
		if err := compare(released, current); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		releasedNames := exportedNames(released, module)
		if err := checkKept(releasedNames, names); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		for name := range releasedNames {
			delete(added, name)
		}
		fmt.Printf("ok\tAPI of %d released packages\n", len(released.Packages))
	}
	return checkListed(added, list)
}

func compare(released, current *apidiff.Module) error {
	var broken []string
	for _, c := range apidiff.ModuleChanges(released, current).Changes {
		if !c.Compatible {
			broken = append(broken, c.Message)
		}
	}
	if len(broken) > 0 {
		return fmt.Errorf("incompatible API changes:\n%s", strings.Join(broken, "\n"))
	}
	return nil
}
