package repocheck

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
)

// word is a pattern that must not appear in the repository. Patterns are split into pieces so that
// this file does not match them.
type word struct {
	// hints are lower-case substrings, one of which occurs in every match. Almost all lines contain
	// no hint and can skip the slow regular expression.
	hints []string
	shape *regexp.Regexp
	why   string
}

var words = []word{
	{
		[]string{"/wor", "/roo", "/hom", "/tm", "/use"},
		regexp.MustCompile(`(^|[\s"'` + "`" + `(=:,])/(wo` + `rk|ro` + `ot|ho` + `me|t` + `mp|Use` + `rs)/`),
		"a machine-specific path; use a relative path or a temporary directory",
	},
	{
		[]string{".org", ".io"},
		regexp.MustCompile(`(proxy|sum)\.golang\.` + `org|registry\.npmjs\.` + `org|pypi\.` + `org|deb\.debian\.` + `org|index\.crates\.` + `io|docker\.` + `io/`),
		"a registry host; leave it to the tool's configuration",
	},
	{
		[]string{"todo", "fixme", "xxx", "hack"},
		regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X|HA` + `CK)\b`),
		"a mark of unfinished work; finish it or open an issue",
	},
	{
		[]string{"issue "},
		regexp.MustCompile(`(?i)\bissue ` + `#?\d+\b`),
		"a private tracker reference; state the fact itself (or owner/repo#n for another project)",
	},
	{
		[]string{".md", "shared/", "as an a", "-gener", "laude", "thropic", "gpt", "pilot", "-by:"},
		regexp.MustCompile(`(?i)\bdesign\.` + `md\b|house-style\.` + `md|\bshared/(des` + `ign|ref` + `erence)|\bas an ` + `AI\b|\b(AI|LLM)-gener` + `ated|\bcla` + `ude\b|(\b(made|written|generated) (by|with) |@)anth` + `ropic([^-\w]|$)|\bchat` + `gpt\b|\bco` + `pilot\b|co-authored` + `-by:`),
		"about the development process; describe the product instead",
	},
}

// clientProduct matches the name or command of a documented application at the start of a heading, row or line.
var clientProduct = regexp.MustCompile(`^(### |\| )Cla` + `ude Code\b|^cla` + `ude$`)

// checksums lists files of hashes, which can match a pattern by chance.
var checksums = []string{"go.sum"}

// CheckWords reports forbidden patterns in a text file.
func CheckWords(name string, text []byte) []string {
	if bytes.IndexByte(text, 0) >= 0 {
		return nil // not text
	}
	for _, exempt := range checksums {
		if path.Base(name) == exempt {
			return nil
		}
	}
	var found []string
	for i, line := range strings.Split(string(text), "\n") {
		if name == "docs/clients.md" {
			line = clientProduct.ReplaceAllString(line, "")
		}
		lower := strings.ToLower(line)
		for _, w := range words {
			if !slices.ContainsFunc(w.hints, func(hint string) bool { return strings.Contains(lower, hint) }) {
				continue
			}
			if hit := w.shape.FindString(line); hit != "" {
				found = append(found, violate(name, "line %d: %q is %s", i+1, strings.TrimSpace(hit), w.why))
			}
		}
	}
	return found
}
