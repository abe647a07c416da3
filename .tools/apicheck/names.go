package main

import (
	"errors"
	"fmt"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// exportedNames returns the names that other modules can use, such as "regions/pool.Pool.Acquire". They
// include the exported fields and methods of any unexported or internal type that the API exposes.
func exportedNames(m *apidiff.Module, module string) map[string]bool {
	w := walker{module: module, names: map[string]bool{}, seen: map[*types.Named]bool{}}
	for _, p := range m.Packages {
		prefix, _ := w.relative(p)
		for _, name := range p.Scope().Names() {
			w.object(prefix, p.Scope().Lookup(name))
		}
	}
	return w.names
}

// A walker collects the exported names that can be reached from a set of objects.
type walker struct {
	module string
	names  map[string]bool
	seen   map[*types.Named]bool
}

// relative returns a package's path within the module, or false if it belongs to another module.
func (w *walker) relative(p *types.Package) (string, bool) {
	if p == nil { // predeclared
		return "", false
	}
	if p.Path() == w.module {
		return p.Name(), true
	}
	return strings.CutPrefix(p.Path(), w.module+"/")
}

// object records a member of a package or type, if it is exported.
func (w *walker) object(owner string, obj types.Object) {
	if obj.Exported() {
		name := owner + "." + obj.Name()
		w.names[name] = true
		w.walk(name, obj.Type())
	}
}

// walk records the members of t and of the types in it. Those of an unnamed type are attributed to owner.
func (w *walker) walk(owner string, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			w.walk(owner, argument)
		}
		w.named(t.Origin())
	case *types.Struct:
		for field := range t.Fields() {
			w.object(owner, field)
			if field.Embedded() { // even an unexported one promotes its members
				w.walk(owner, field.Type())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			w.object(owner, method)
		}
	case *types.Signature:
		for parameter := range t.Params().Variables() {
			w.walk(owner, parameter.Type())
		}
		for result := range t.Results().Variables() {
			w.walk(owner, result.Type())
		}
	case *types.Map:
		w.walk(owner, t.Key())
		w.walk(owner, t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		w.walk(owner, t.Elem())
	}
}

func (w *walker) named(t *types.Named) {
	prefix, isOurs := w.relative(t.Obj().Pkg())
	if !isOurs || w.seen[t] {
		return
	}
	w.seen[t] = true
	name := prefix + "." + t.Obj().Name()
	for method := range t.Methods() {
		w.object(name, method)
	}
	w.walk(name, t.Underlying())
}

// checkKept fails if a released member of an internal type is gone. Package apidiff does not look into those types.
func checkKept(released, current map[string]bool) error {
	var lost []string
	for _, name := range slices.Sorted(maps.Keys(released)) {
		if strings.Contains(name, "internal/") && !current[name] {
			lost = append(lost, name)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("released names are gone; restore them:\n%s", strings.Join(lost, "\n"))
	}
	return nil
}

// checkListed fails unless the file lists exactly the added names. It skips blank lines and comments.
func checkListed(added map[string]bool, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	unlisted := maps.Clone(added)
	var stale []string
	for line := range strings.Lines(string(text)) {
		name, _, _ := strings.Cut(line, "#")
		name = strings.TrimSpace(name)
		if name != "" && !added[name] {
			stale = append(stale, name)
		}
		delete(unlisted, name)
	}
	var problems []error
	if len(unlisted) > 0 {
		problems = append(problems, fmt.Errorf("new exported names, which the next release would freeze:\n%s\n"+
			"Unexport each or move it under an internal/ folder. To export it on purpose, add its line to %s",
			strings.Join(slices.Sorted(maps.Keys(unlisted)), "\n"), file))
	}
	if len(stale) > 0 {
		problems = append(problems, fmt.Errorf("listed names that are released or no longer exported:\n%s\n"+
			"Remove their lines from %s", strings.Join(stale, "\n"), file))
	}
	return errors.Join(problems...)
}
