package listing

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Weights is what an engine says about the files of a model.
type Weights struct {
	// Path is a directory, a file, a repository on a model hub, or Ollama's digest.
	Path    string `json:"path"`
	Version string `json:"version,omitempty"` // SGLang
	Bytes   int64  `json:"bytes,omitempty"`   // llama.cpp
}

// String describes the weights for messages.
func (w Weights) String() string {
	text := fmt.Sprintf("%.200q", w.Path)
	if w.Version != "" {
		text += fmt.Sprintf(" in version %.40q", w.Version)
	}
	if w.Bytes != 0 {
		text += fmt.Sprintf(" of %d bytes", w.Bytes)
	}
	return text
}

// IsLike reports whether w and other seem to be copies of the same weights. Most engines report no checksum, and regions mount a
// model in different places. So it compares the name at the end of the paths, and only those directories that name a variant.
func (w Weights) IsLike(other Weights) bool {
	if w.Version != other.Version || !agree(w.Bytes, other.Bytes) {
		return false
	}
	if w.Path == other.Path {
		return true
	}
	a := parsePath(w.Path)
	b := parsePath(other.Path)
	return a.name == b.name && slices.Equal(a.variants, b.variants) && agree(a.owner, b.owner) && agree(a.revision, b.revision)
}

// agree reports whether two values are equal, or one is unknown.
func agree[T comparable](a, b T) bool {
	var unknown T
	return a == b || a == unknown || b == unknown
}

// weightsPath holds the parts of a path that tell weights apart.
type weightsPath struct {
	name     string
	variants []string
	// owner and revision are known only for a model from a hub.
	owner, revision string
}

// variantWords are the words that name a precision, a kind of training or a release.
const variantWords = `awq|gptq|bnb|nf4|(mx|nv)?fp\d+|bf16|int\d|w\d+a\d+|\d+bit|i?q\d|quant[a-z]*|` +
	`base|instruct|s?ft|dpo|rl|(fine)?tuned?|merged|distill[a-z]*|` +
	`old|new|prod|staging|canary|(v|rev|step|epoch|ckpt|checkpoint)-?\d+|\d{4,}|[0-9a-f]{12,}`

var (
	hasVariantWord = lazyPattern(`(^|[-.])(` + variantWords + `)($|[-.])`)
	// namesNoModel matches an element that tells only a variant, so that the model's name must precede it.
	namesNoModel = lazyPattern(`^((` + variantWords + `|\d+|final|best|latest|current)($|[-.]))+$`)
	isFiller     = lazyPattern(`^(\.|models?|weights|checkpoints?|hf|main|model\.[a-z]+)$`)
)

func lazyPattern(text string) func(string) bool {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
	return func(s string) bool { return compiled().MatchString(s) }
}

func parsePath(path string) (p weightsPath) {
	path = strings.ReplaceAll(strings.ToLower(path), "_", "-")
	elements := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '\\' })
	isRepository := len(elements) == 2 && strings.HasPrefix(path, elements[0]) && !isFiller(elements[0])
	if isRepository {
		p.owner = elements[0]
	}
	// The cache of the Hugging Face Hub has models--OWNER--NAME/snapshots/REVISION.
	if at := slices.Index(elements, "snapshots"); at > 0 && at+1 < len(elements) {
		if parts := strings.SplitN(elements[at-1], "--", 3); len(parts) == 3 {
			p.owner = parts[1]
			p.revision = elements[at+1]
			elements = append(parts[2:], elements[at+2:]...)
		}
	}
	for _, element := range slices.Backward(elements) {
		switch {
		case isFiller(element):
		case p.name == "" && !namesNoModel(element):
			p.name = element
		case p.name == "", hasVariantWord(element):
			p.variants = append(p.variants, element)
		}
	}
	return p
}

// Covers reports whether each of other is like one of all.
func Covers(all, other []Weights) bool {
	return !slices.ContainsFunc(other, func(w Weights) bool { return !slices.ContainsFunc(all, w.IsLike) })
}

// mergeWeights merges two sorted lists, and keeps the first of the weights that are alike. The result may be one of the lists.
func mergeWeights(a, b []Weights) []Weights {
	if len(a) == 0 || slices.Equal(a, b) {
		return b
	}
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Weights) int {
		return cmp.Or(cmp.Compare(x.Path, y.Path), cmp.Compare(x.Version, y.Version), cmp.Compare(x.Bytes, y.Bytes))
	})
	var distinct []Weights
	for _, w := range all {
		if !slices.ContainsFunc(distinct, w.IsLike) {
			distinct = append(distinct, w)
		}
	}
	return distinct
}
