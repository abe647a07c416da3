package repocheck

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const suiteFolder = ".ci/suites/"

var (
	makeRule = regexp.MustCompile(`(?m)^([a-z][a-z -]*):(?:[^=]|$)`)
	// The word make is also English. It counts as a command in code, at the start of a line, after "run",
	// and before a name with a hyphen.
	makeCommand = regexp.MustCompile("(?m)(?:`|^(?:sudo )?|[Rr]un |step )make ([a-z][a-z-]*)|\\bmake ([a-z]+-[a-z-]+)")
	suiteName   = regexp.MustCompile(`\bmake suite NAME=([a-z][a-z-]*)`)
)

// suiteField returns the values of one of the comments that begin a suite's file.
func suiteField(text, name string) []string {
	var values []string
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, "# "+name+": "); ok {
			values = append(values, strings.TrimSpace(value))
		}
	}
	return values
}

// suiteProblems reports what a suite's declaration lacks, and its paths that match none of the files.
func suiteProblems(text string, files []string) []string {
	var problems []string
	for _, name := range []string{"Purpose", "Takes"} {
		if len(suiteField(text, name)) != 1 {
			problems = append(problems, fmt.Sprintf("needs one line %q", "# "+name+": …"))
		}
	}
	patterns := strings.Fields(strings.Join(suiteField(text, "Covers"), " "))
	if len(patterns) == 0 {
		problems = append(problems, "covers no path")
	}
	for _, pattern := range patterns {
		if !slices.ContainsFunc(files, func(file string) bool {
			matches, _ := path.Match(pattern, file) // a malformed pattern matches nothing
			return matches || strings.HasPrefix(file, pattern+"/")
		}) {
			problems = append(problems, fmt.Sprintf("covers %s, which matches no file", pattern))
		}
	}
	return problems
}

// unknownCommands returns the make targets and suites that text names and that do not exist.
func unknownCommands(text string, files map[string][]byte) []string {
	if !strings.Contains(text, "make ") {
		return nil // skips the slow regular expressions for most files
	}
	var targets, unknown []string
	for _, rule := range makeRule.FindAllSubmatch(files["Makefile"], -1) {
		targets = append(targets, strings.Fields(string(rule[1]))...)
	}
	for _, match := range makeCommand.FindAllStringSubmatch(text, -1) {
		if target := match[1] + match[2]; !slices.Contains(targets, target) {
			unknown = append(unknown, "make "+target)
		}
	}
	for _, match := range suiteName.FindAllStringSubmatch(text, -1) {
		if _, ok := files[suiteFolder+match[1]]; !ok {
			unknown = append(unknown, match[0])
		}
	}
	return unknown
}

func TestSuitesCoverFiles(t *testing.T) {
	files := ourFiles(t)
	names := slices.Sorted(maps.Keys(files))
	suites := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, suiteFolder) })
	if len(suites) == 0 {
		t.Fatalf("%s has no suite", suiteFolder)
	}
	for _, suite := range suites {
		for _, problem := range suiteProblems(string(files[suite]), names) {
			t.Errorf("%s %s", suite, problem)
		}
	}
}

func TestNamedTargetsExist(t *testing.T) {
	files := ourFiles(t)
	for name, data := range files {
		if name == "cmd/internal/repocheck/suites_test.go" || strings.HasPrefix(name, "cmd/internal/compat/testdata/") {
			continue // examples of mistakes, and files of earlier releases
		}
		for _, command := range unknownCommands(string(data), files) {
			t.Errorf("%s names %q, which does not exist", name, command)
		}
	}
}

func TestSuiteProblems(t *testing.T) {
	files := []string{"director/plan.go", "regions/proxy/proxy.go"}
	const head = "# Purpose: Checks\n# Takes: 1 min\n"
	wants(t, suiteProblems(head+"# Covers: regions director/*.go\n# Covers: regions/proxy/proxy.go\n", files))
	wants(t, suiteProblems(head+"# Covers: regions\n# Covers: regions/pro regions/*.go\n", files), "regions/pro,", "regions/*.go,")
	wants(t, suiteProblems("go test\n", files), "Purpose", "Takes", "no path")
}

func TestUnknownCommands(t *testing.T) {
	files := map[string][]byte{"Makefile": []byte("gone := 1\nsuite:\nbuild test-it: suite\n"), suiteFolder + "faults": nil}
	wants(t, unknownCommands("To make sure, run make build, `make test-it` or make suite NAME=faults.", files))
	wants(t, unknownCommands("`make gone`, with make test-gone\nmake old\nmake suite NAME=fault", files),
		"make gone", "make test-gone", "make old", "NAME=fault")
}

// TestChangeFindsItsSuites runs .ci/suite in a repository of its own.
func TestChangeFindsItsSuites(t *testing.T) {
	repo := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(repo, path.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(repo, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	shell := func(script string) string {
		t.Helper()
		out, err := run(t.Context(), repo, "bash", "-ec", script)
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	for _, name := range []string{".ci/suite", ".ci/tools/install.sh"} {
		write(name, string(ourFiles(t)[name]))
	}
	for name, covers := range map[string]string{"committed": "a", "deleted": "b", "new": "other c/*.go", "readme": "d", "sibling": "e"} {
		write(suiteFolder+name, "# Purpose: Checks\n# Takes: 1 min\n# Covers: "+covers+"\nprintf '%s,' \"$@\"\n")
	}
	write("b/old.go", "")
	const commit = "git add . && git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm test"
	shell("git init -q && " + commit + " && git tag base")
	write("a/deep/file.go", "")
	shell(commit + " && rm b/old.go")
	for _, name := range []string{"c/new.go", "d/README.md", "e2/file.go"} {
		write(name, "")
	}

	for script, want := range map[string]string{
		"bash .ci/suite list base | awk '/Checks/ { printf \"%s,\", $1 }'": "committed,deleted,new,",
		"bash .ci/suite list | awk '/Checks/ { printf \"%s,\", $1 }'":      "committed,deleted,new,readme,sibling,",
		"bash .ci/suite run new --step 'a b'":                              "--step,a b,",
		"bash .ci/suite run gone 2>/dev/null || printf failed":             "failed",
	} {
		if got := shell(script); got != want {
			t.Errorf("%s printed %q, want %q", script, got, want)
		}
	}
}
