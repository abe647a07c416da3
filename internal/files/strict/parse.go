package strict

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// ParseYAML returns the root of the only document in data, or nil if there is none. Empty documents,
// such as the one after a final "---", do not count.
//
// The tree contains no aliases or merge keys: they are replaced by copies of their targets.
// Top-level keys that start with "x-" and define an anchor are removed, so that files have a place
// for shared values. A problem has no source.
func ParseYAML(data []byte) (*yaml.Node, *Problem) {
	text, err := userfile.Text(data)
	if err != nil {
		what, remedy, _ := strings.Cut(err.Error(), "; ")
		return nil, problemAt(1, what, remedy)
	}
	if p := checkUTF8(text); p != nil {
		return nil, p
	}
	var root *yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return expand(root)
		case err != nil:
			return nil, syntaxProblem(err, text)
		case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
		case root != nil:
			return nil, problemAt(doc.Line, "a second YAML document", "keep one document per file")
		default:
			root = doc.Content[0]
		}
	}
}

func problemAt(line int, what, remedy string) *Problem {
	return &Problem{Line: line, What: what, Remedy: remedy}
}

// checkUTF8 returns a problem for the first line that is not valid UTF-8, or nil. The YAML parser
// rejects such text too, but does not report the line.
func checkUTF8(text []byte) *Problem {
	number := 0
	for line := range bytes.Lines(text) {
		if number++; !utf8.Valid(line) {
			return problemAt(number, "is not UTF-8 text", "save the file with the UTF-8 encoding")
		}
	}
	return nil
}

// linePrefix matches the line number in the YAML parser's messages.
var linePrefix = regexp.MustCompile(`^line (\d+): `)

const nonBreakingRemedy = "replace the non-breaking spaces with ordinary spaces"

// syntaxHints lists common causes of syntax errors that the parser's messages do not name.
var syntaxHints = []struct {
	line   *regexp.Regexp
	remedy string
}{
	{regexp.MustCompile(`^ *\t`), "indent with spaces, because YAML does not allow tabs"},
	{regexp.MustCompile(`^[^#]*\x{a0}`), nonBreakingRemedy},
	{regexp.MustCompile("^ *```"), "remove the Markdown code fence"},
	{regexp.MustCompile(`: *>=? *[\d.]`), `put a bound that begins with > in quotes, as in ">=0.3"`},
	{regexp.MustCompile(`^[^#]*(: |- )(@|\*\.)`), `put a name that begins with @ or * in quotes, as in "@"`},
}

func syntaxProblem(err error, text []byte) *Problem {
	what, line := strings.TrimPrefix(err.Error(), "yaml: "), 1
	if m := linePrefix.FindStringSubmatch(what); m != nil {
		line, _ = strconv.Atoi(m[1]) // the pattern matches only digits
		what = strings.TrimPrefix(what, m[0])
	}
	p := problemAt(line, "invalid YAML: "+what, "fix the syntax at or just above this line")
	if strings.Contains(what, "did not find expected key") || strings.Contains(what, "did not find expected '-' indicator") {
		// The parser reports the start of the block, not the offending line.
		p.Remedy = "check this and the following lines for wrong indentation or a missing quote or colon"
	}
	number := 0
	for content := range bytes.Lines(text) {
		if number++; number < line-1 || number > line+1 { // the parser's line can be off by one
			continue
		}
		for _, hint := range syntaxHints {
			if hint.line.Match(content) {
				p.Line, p.Remedy = number, hint.remedy
				return p
			}
		}
	}
	return p
}

// plainKey matches keys that need no quoting.
var plainKey = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w-]{1,64}$`) })

// QuoteKey quotes and truncates a user-supplied key, if needed, for use in a message.
func QuoteKey(key string) string {
	if plainKey().MatchString(key) {
		return key
	}
	return strconv.Quote(key[:min(len(key), 64)])
}
