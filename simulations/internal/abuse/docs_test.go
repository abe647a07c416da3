package abuse

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// root is the repository root.
const root = "../../.."

// testReferences matches a test name in the page's tables and the quoted case names that follow
// it.
var (
	testReferences = regexp.MustCompile("`([a-z/]+)\\.((?:Test|Fuzz)[A-Za-z0-9]+)`((?: \"[^\"]+\",?)*)")
	cases          = regexp.MustCompile(`"[^"]+"`)
)

// TestDocs checks that the tests and cases cited in README.md exist.
func TestDocs(t *testing.T) {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tables, _ := strings.Cut(string(page), "## Attacks and answers")
	tables, _, _ = strings.Cut(tables, "\n## ")
	rows := 0
	for line := range strings.Lines(tables) {
		if !strings.HasPrefix(line, "| ") || strings.HasSuffix(line, "proof |\n") {
			continue
		}
		rows++
		named := testReferences.FindAllStringSubmatch(line, -1)
		if len(named) == 0 || strings.Count(line, "\"") != 2*len(cases.FindAllString(strings.Join(flat(named), ""), -1)) {
			t.Errorf("row cites no test, or a case without its test: %s", line)
		}
		for _, n := range named {
			text := sources(t, n[1])
			if !strings.Contains(text, "\nfunc "+n[2]+"(") {
				t.Errorf("%s has no %s", n[1], n[2])
			}
			if strings.HasSuffix(n[2], "TestPayloads") {
				text = sources(t, "regions/gateway/gatewaytest")
			}
			for _, c := range cases.FindAllString(n[3], -1) {
				if !strings.Contains(text, c) {
					t.Errorf("%s.%s has no case %s", n[1], n[2], c)
				}
			}
		}
	}
	if rows < 40 {
		t.Errorf("only %d rows were found", rows)
	}
}

// flat returns the case lists of the matches.
func flat(named [][]string) (all []string) {
	for _, n := range named {
		all = append(all, n[3])
	}
	return all
}

// sources returns the concatenated Go files of a package.
func sources(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no files, %v", dir, err)
	}
	var all strings.Builder
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}
