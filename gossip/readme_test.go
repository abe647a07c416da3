package gossip_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The README's code must match the runnable example.
func TestReadmeExamples(t *testing.T) {
	example := read(t, "example_test.go")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read(t, "README.md"), -1)
	if len(blocks) == 0 {
		t.Fatal("no example in the README")
	}
	for _, b := range blocks {
		for line := range strings.Lines(b[1]) {
			if line = strings.TrimSpace(line); !strings.Contains(example, line) {
				t.Errorf("the README shows %q, which the example does not have", line)
			}
		}
	}
}

// Every metric that the README mentions must exist. The full list is in the generated reference.
func TestReadmeMetrics(t *testing.T) {
	name := regexp.MustCompile(`rhumb_gossip_[a-z_]*[a-z]`)
	exist := name.FindAllString(read(t, "metrics.go"), -1)
	for _, m := range name.FindAllString(read(t, "README.md"), -1) {
		if !slices.Contains(exist, m) {
			t.Errorf("the README mentions unknown metric %s", m)
		}
	}
}
