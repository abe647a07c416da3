package home

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// Parts returns the paths of the existing files of which f consists, by their names. A [FleetFile] is always one part.
func (f File) Parts() (map[string]string, error) {
	parts := map[string]string{}
	dir := f.Path
	switch f.Role {
	case Totals, FleetTotals:
	case Records:
		dir = filepath.Dir(f.Path)
	default:
		if !IsAbsent(f.Path) {
			parts[f.Name] = f.Path
		}
		return parts, nil
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return parts, nil
	}
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		if name, ok := f.translate(file, f.Path, f.Name); ok && !e.IsDir() {
			parts[name] = file
		}
	}
	return parts, err
}

// PathOf returns where the part with the given name belongs, if it is one of f's.
func (f File) PathOf(name string) (file string, ok bool) { return f.translate(name, f.Name, f.Path) }

// What rotation, saving the totals and archiving add before and after a usage file's extension.
var (
	usageInfix  = regexp.MustCompile(`^(-\d[\d-]{5,})?$`)
	usageSuffix = regexp.MustCompile(`^(\.totals|[.-]\d+)?(\.gz|\.zst|\.xz|\.bz2)?$`)
)

// translate returns what a part of f is called if f is renamed from one path to another.
func (f File) translate(part, from, to string) (renamed string, ok bool) {
	switch f.Role {
	case Totals, FleetTotals:
		return filepath.Join(to, filepath.Base(part)), filepath.Dir(part) == from && filepath.Ext(part) != ".new"
	case Records:
		ext := filepath.Ext(from)
		rest, hasStem := strings.CutPrefix(part, strings.TrimSuffix(from, ext))
		infix, _, _ := strings.Cut(rest, ".")
		suffix, hasExt := strings.CutPrefix(rest[len(infix):], ext)
		// Beside a file with another name, such as agent.jsonl, agent-2.jsonl is likely to be another agent's.
		isOwn := filepath.Base(from) == UsageName || usageInfix.MatchString(infix)
		renamed = strings.TrimSuffix(to, filepath.Ext(to)) + infix + filepath.Ext(to) + suffix
		return renamed, hasStem && hasExt && isOwn && usageSuffix.MatchString(suffix)
	default:
		return to, part == from
	}
}

// Paths returns the installation's existing files that have one of the roles, as far as this user can list them.
func (i *Installation) Paths(roles ...Role) (all []string) {
	for _, f := range i.Files() {
		if slices.Contains(roles, f.Role) {
			parts, _ := f.Parts()
			all = append(all, slices.Sorted(maps.Values(parts))...)
		}
	}
	return all
}

// CopyFile copies a file atomically, and creates the directory for it.
func CopyFile(from fs.FS, name, to string) error {
	in, err := from.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return atomicfile.SaveFunc(to, 0o600, func(w io.Writer) error {
		_, err := io.Copy(w, in)
		return err
	})
}
