package strict

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// render returns a compact form of a tree.
func render(n *yaml.Node) string {
	if n == nil {
		return ""
	}
	if n.Kind == yaml.ScalarNode {
		return n.Value
	}
	var parts []string
	for _, child := range n.Content {
		parts = append(parts, render(child))
	}
	return "(" + strings.Join(parts, " ") + ")"
}

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "",
		"# comment\n---\n":             "",
		"---\n---\na: 1\n---\n# end\n": "(a 1)",
		"\xff\xfea\x00:\x00 \x001\x00": "(a 1)",
		"a: &x [1, 2]\rb: *x\r":        "(a (1 2) b (1 2))",
		"x-p: &p {a: 1, B: 2}\nq: {<<: *p, b: 3}":                "(q (b 3 a 1))",
		"x-p: [&p {a: 1}, &r {a: 2, b: 2}]\nq: {<<: [*p, *r]}":   "(q (a 1 b 2))",
		"x-p: &p {a: 1}\nx-q: &q {<<: *p, b: 2}\n<<: *q\nx-z: 3": "(x-z 3 b 2 a 1)",
		`"<<": 1`: "(<< 1)",
	} {
		if root, p := ParseYAML([]byte(text)); p != nil || render(root) != want {
			t.Errorf("%q: got %s, %v, want %s", text, render(root), p, want)
		}
	}
}

func TestProblemsNameTheLineAndCause(t *testing.T) {
	exponential := "a0: &a0 [x, x]\n"
	for i := range 60 {
		exponential += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for _, c := range []struct {
		text string
		line int
		want string
	}{
		{"a: 1\n---\nb: 2", 2, "second YAML document"},
		{"a: 1\n# caf\xe9", 2, "UTF-8"},
		{"a: 1\x00", 1, "NUL"},
		{"a:\n\tb: 1", 2, "tabs"},
		{"a: 1\nname: @", 2, "in quotes"},
		{"a: 1\nb: !ENV HOME", 2, "tag !ENV"},
		{"a:\n  b:\u00a0c", 2, "non-breaking space"},
		{"```yaml\na: 1\n```", 1, "Markdown"},
		{"a: &a [*a]", 1, "inside its own anchor"},
		{"a: &a 1\nb: {<<: *a}", 2, "not a mapping"},
		{exponential, 15, "more than 4 MiB"},
		{"a: &a " + strings.Repeat("x", 1<<20) + "\nb: [*a, *a, *a, *a]", 2, "more than 4 MiB"},
	} {
		_, p := ParseYAML([]byte(c.text))
		if p == nil || p.Line != c.line || !strings.Contains(p.What+"; "+p.Remedy, c.want) {
			t.Errorf("%.40q: got %v, want line %d and %q", c.text, p, c.line, c.want)
		}
	}
}

func hasAlias(n *yaml.Node) bool {
	return n.Kind == yaml.AliasNode || slices.ContainsFunc(n.Content, hasAlias)
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("x-a: &a {b: [&c 1, *c]}\nd: {<<: [*a, *a], *c : 2}\n---\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		root, p := ParseYAML(data)
		if p != nil && (p.What == "" || p.Remedy == "") || root != nil && hasAlias(root) {
			t.Errorf("got %s, %v", render(root), p)
		}
	})
}
