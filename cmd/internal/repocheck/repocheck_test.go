package repocheck

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// root is the top of the repository.
const root = "../../.."

// none fails the test with each violation on a line.
func none(t *testing.T, violations []string) {
	t.Helper()
	for _, v := range violations {
		t.Error(v)
	}
}

// The repository is read once for all tests.
var (
	ourPackages = cached(loadPackages)
	ourFiles    = cached(loadFiles)
	ourSources  = cached(loadSources)
)

// cached memoizes the first successful call of load. It is not safe for parallel tests.
func cached[T any](load func(*testing.T) T) func(*testing.T) T {
	var value *T
	return func(t *testing.T) T {
		t.Helper()
		if value == nil {
			value = new(load(t))
		}
		return *value
	}
}

func loadPackages(t *testing.T) []Package {
	t.Helper()
	packages, err := ListPackages(t.Context(), root, "./...")
	if err != nil {
		t.Fatal(err)
	}
	if len(packages) < 5 {
		t.Fatalf("go list found only %d packages", len(packages))
	}
	return packages
}

// watchFolders opens the folder of each file, so that Go's test cache notices a new file. It cannot see what git reads.
func watchFolders(t *testing.T, files map[string][]byte) {
	t.Helper()
	watched := map[string]bool{}
	for name := range files {
		for dir := filepath.Dir(name); !watched[dir]; dir = filepath.Dir(dir) {
			watched[dir] = true
			if _, err := os.ReadDir(filepath.Join(root, dir)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func loadFiles(t *testing.T) map[string][]byte {
	t.Helper()
	names, err := ListFiles(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(root, name))
		if os.IsNotExist(err) {
			continue // deleted, and not committed yet
		}
		if err != nil {
			t.Fatal(err)
		}
		files[name] = data
	}
	if len(files) < 20 {
		t.Fatalf("git lists only %d files", len(files))
	}
	watchFolders(t, files)
	return files
}

func loadSources(t *testing.T) []Source {
	t.Helper()
	var sources []Source
	for name, data := range ourFiles(t) {
		if !strings.HasSuffix(name, ".go") {
			continue
		}
		s, err := ParseSource(name, data)
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, s)
	}
	return sources
}

func TestImports(t *testing.T) { none(t, CheckImports(ourPackages(t))) }

func TestPureList(t *testing.T) { none(t, CheckPureList(ourPackages(t))) }

func TestDocs(t *testing.T) { none(t, CheckDocs(ourPackages(t))) }

func TestGoroutines(t *testing.T) { none(t, CheckGoroutines(ourSources(t))) }

func TestMetrics(t *testing.T) {
	sources := ourSources(t)
	none(t, CheckMetrics(sources))
	count := 0
	for _, s := range sources {
		count += len(s.Metrics())
	}
	if count == 0 {
		t.Error("found no metric at all; the reader of metrics.go is broken")
	}
}

// Alerts and dashboards may use only metrics that exist.
func TestMentions(t *testing.T) {
	// TestMetrics ensures that no other file declares metrics.
	sources := slices.DeleteFunc(slices.Clone(ourSources(t)), func(s Source) bool { return filepath.Base(s.Path) != "metrics.go" })
	count := 0
	for name, data := range ourFiles(t) {
		if strings.HasPrefix(name, "deploy/alerts/") || strings.HasPrefix(name, "deploy/dashboards/") {
			none(t, CheckMentions(name, data, sources))
			count++
		}
	}
	if count < 2 {
		t.Errorf("found only %d files of alerts and dashboards", count)
	}
}

func TestWords(t *testing.T) {
	for name, data := range ourFiles(t) {
		none(t, CheckWords(name, data))
	}
}

// minMemberlist is the first memberlist that a crafted message can't panic.
const minMemberlist = "v0.7.0"

func TestMemberlist(t *testing.T) {
	out, err := run(t.Context(), root, "go", "list", "-m", "-f", "{{.Version}}", "github.com/hashicorp/memberlist")
	if err != nil {
		t.Fatal(err)
	}
	ok, err := AtLeast(strings.TrimSpace(string(out)), minMemberlist)
	if err != nil || !ok {
		t.Errorf("memberlist %s, want %s or newer (%v)", out, minMemberlist, err)
	}
}

func TestLicences(t *testing.T) {
	packages, err := ListPackages(t.Context(), root, "-deps", "./cmd/rhumb")
	if err != nil {
		t.Fatal(err)
	}
	texts, err := ReadLicences(packages)
	if err != nil {
		t.Fatal(err)
	}
	if len(texts) < 5 {
		t.Fatalf("cmd/rhumb links only %d modules", len(texts))
	}
	none(t, CheckLicences(texts))
}
