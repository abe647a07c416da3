package alerts

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// readAll returns the contents of the files that match a pattern.
func readAll(t *testing.T, pattern string) (texts []string) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(data))
	}
	return texts
}

// Every alert must link to its own runbook entry and fire in a promtool test, and the runbook must
// have no entry for an alert that was removed. make suite NAME=alerts runs the promtool tests themselves.
func TestAlertsHaveRunbookEntriesAndTests(t *testing.T) {
	entries := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^### (\w+)$`).FindAllStringSubmatch(readAll(t, "../../docs/runbook.md")[0], -1) {
		entries[m[1]] = true
	}
	tests := strings.Join(readAll(t, "tests/*.yaml"), "\n")
	for _, text := range readAll(t, "*.yaml") {
		var file struct {
			Groups []struct {
				Rules []struct {
					Alert               string
					Labels, Annotations map[string]string
				}
			}
		}
		if err := yaml.Unmarshal([]byte(text), &file); err != nil {
			t.Fatal(err)
		}
		for _, group := range file.Groups {
			for _, rule := range group.Rules {
				if rule.Alert == "" {
					continue // a recording rule
				}
				if !entries[rule.Alert] {
					t.Errorf("%s has no entry in docs/runbook.md", rule.Alert)
				}
				delete(entries, rule.Alert)
				if got, want := rule.Annotations["runbook_url"], "/docs/runbook.md#"+strings.ToLower(rule.Alert); !strings.HasSuffix(got, want) {
					t.Errorf("%s has the runbook_url %q, want one that ends in %q", rule.Alert, got, want)
				}
				if want := `alertname="` + rule.Alert + `", severity="` + rule.Labels["severity"] + `"`; !strings.Contains(tests, want) {
					t.Errorf("no file in tests expects %s to fire", want)
				}
			}
		}
	}
	for name := range entries {
		t.Errorf("docs/runbook.md has an entry for %s, which is not an alert", name)
	}
}
