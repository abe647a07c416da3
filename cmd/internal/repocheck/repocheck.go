// Package repocheck enforces the repository's rules on layering, package
// comments, metric names, wording and licences. Each check returns a list of
// violations; the package's tests apply the checks to this repository.
//
// Restrictions on third-party imports are depguard rules in .golangci.yml.
package repocheck

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// Module is the path of this module.
const Module = "github.com/rhumb-lb/rhumb"

// Package is the output of go list for one package.
type Package struct {
	ImportPath   string
	Name         string
	Doc          string // first sentence of the package comment
	Dir          string
	GoFiles      []string
	TestGoFiles  []string
	XTestGoFiles []string
	Imports      []string // excluding tests
	Standard     bool
	Module       *ModuleInfo
}

// ModuleInfo is the output of go list for one module.
type ModuleInfo struct {
	Path    string
	Version string
	Dir     string // source directory
	Main    bool
}

// Path returns the import path relative to the module, or "." for its root.
func (p Package) Path() string {
	if p.ImportPath == Module {
		return "."
	}
	return strings.TrimPrefix(p.ImportPath, Module+"/")
}

// ListPackages runs go list. It includes broken packages, since the compiler reports those better.
func ListPackages(ctx context.Context, dir string, args ...string) ([]Package, error) {
	// Naming the fields spares go list from hashing every file to compute staleness.
	const fields = "ImportPath,Name,Doc,Dir,GoFiles,TestGoFiles,XTestGoFiles,Imports,Standard,Module"
	out, err := run(ctx, dir, "go", append([]string{"list", "-e", "-json=" + fields}, args...)...)
	if err != nil {
		return nil, err
	}
	var packages []Package
	decoder := json.NewDecoder(bytes.NewReader(out))
	for {
		var p Package
		switch err := decoder.Decode(&p); {
		case errors.Is(err, io.EOF):
			return packages, nil
		case err != nil:
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		packages = append(packages, p)
	}
}

// ListFiles returns the tracked and the untracked, non-ignored files of the working tree.
func ListFiles(ctx context.Context, dir string) ([]string, error) {
	out, err := run(ctx, dir, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--deduplicate")
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 }), nil
}

// run executes a tool in dir and returns what it printed.
func run(ctx context.Context, dir, tool string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir = dir
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", cmd, err, strings.TrimSpace(stderr.String()))
	}
	return out, nil
}

// violate formats a violation, prefixed with its location.
func violate(where, format string, args ...any) string {
	return where + ": " + fmt.Sprintf(format, args...)
}
