package fields

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// Body is a stored request body.
type Body interface {
	Length() int64
	WriteRange(w io.Writer, start, end int64) error
}

// span is a range of bytes in a body.
type span struct{ start, end int64 }

// edit replaces a range of a body.
type edit struct {
	span
	with string
}

// text is a value that the model reads.
type text struct {
	span
	kind Kind
}

const (
	// maxNesting is how deep fields of the kind Nested may be, since each level is scanned again.
	maxNesting = 4
	// maxTexts exceeds the texts of any request in which no field is repeated.
	maxTexts = 256
	// maxScalar is the longest number or truth value, and maxSampling the longest sampling_parameters, in bytes.
	maxScalar, maxSampling = 255, 4 << 20
)

// ScanJSON reads a body with o, and records its fields.
func (r *Request) ScanJSON(body Body, o *peek.Object) error {
	top := &object{Request: r, body: body, span: span{0, body.Length()}, own: r.Own}
	err := top.scan(o)
	r.HasMembers = top.kept
	if top.unloads && !r.hasPrompt(body) {
		r.Forbidden = keepAlive // without it, the request would load the model and report success
	}
	return err
}

// object is the body's object, or one that is nested in it.
type object struct {
	*Request
	body Body
	span
	depth   int
	own     Names
	seen    spellings
	unloads bool   // a keep_alive of 0 was dropped from a request to Ollama
	kept    bool   // a member so far has not been dropped
	parts   []edit // of the content parts in the current member
}

func (in *object) scan(o *peek.Object) error {
	o.Member = in.member
	if !in.Triton && !in.Labels.IsShared() {
		o.Media = in.makeMediaOwn
	}
	err := in.body.WriteRange(o, in.start, in.end)
	in.addAdapters(o.Adapters...)
	return err
}

func (in *object) member(m peek.Member) (err error) {
	if isFirst := in.depth == 0 && !in.kept && !in.IsEdited(); isFirst && m.Start > 1 && hasByteOrderMark(in.body) {
		in.edits = append(in.edits, edit{span: span{0, int64(len(byteOrderMark))}}) // later readers need not expect one
	}
	var kind Kind
	if in.Triton {
		kind = tritonKind(m.Name)
	} else if kind, err = in.seen.add(m.Name, in.own); err != nil {
		return err
	}
	if in.User != nil && in.depth == 0 {
		in.User.read(in.body, m)
	}
	value := span{in.start + m.Value, in.start + m.End}
	parts := in.parts
	in.parts = nil
	if in.drops(m, kind) {
		in.drop(m)
		if m.Name == keepAlive && in.own["options"] == Options {
			in.unloads = isZeroDuration(in.body, value)
		}
		return nil
	}
	in.kept = true
	if err := in.makeOwn(m, kind, value, parts); err != nil {
		return err
	}
	if m.First != 'n' && partitionsCache(m.Name, kind) {
		in.addPartition(m.Name, value)
	}
	switch {
	case m.First == 'n': // null
	case in.depth == maxNesting, len(in.texts) == maxTexts:
		return peek.BodyError(fmt.Sprintf("the body repeats or nests fields too often, at %q", m.Name))
	case kind == Nested && m.First == '{':
		return (&object{Request: in.Request, body: in.body, span: value, depth: in.depth + 1}).scan(&peek.Object{Triton: true})
	case kind == Options && m.First == '{':
		return (&object{Request: in.Request, body: in.body, span: value, depth: in.depth + 1, own: ollamaOptions}).scan(&peek.Object{Triton: true})
	case m.Name == "cache_prompt":
		in.BypassesCache = m.First == 'f'
	case kind == Context, kind == Prompt, kind == Extra:
		in.texts = append(in.texts, text{value, kind})
	case (kind == UnnamedAdapter || kind == Shared) && value.end-value.start > maxScalar:
		in.require(m.Name, kind)
	case kind == Switch, kind == Limit, kind == Samples, kind == Candidates, kind == UnnamedAdapter, kind == Shared:
		return in.setScalar(m.Name, kind, value, maxScalar)
	case in.Triton && m.Name == SamplingParameters:
		return in.setScalar(m.Name, kind, value, maxSampling)
	}
	return nil
}

// drops reports whether a member is withheld from the engine.
func (in *object) drops(m peek.Member, kind Kind) bool {
	switch kind {
	case Priority, Control:
		return !in.allows(m.Name, kind)
	case Nested: // a string could hold an object
		return !in.Triton && m.First == '"' && !in.allows(m.Name, Control)
	case Routing, Switch, Limit: // some servers put a nested field in the place of the outer one
		return !in.Triton && in.depth > 0 && in.own[m.Name] == Ordinary && !in.allows(m.Name, Control)
	default:
		return m.First == 'n' && in.isSalt(m) // the tenant's salt takes the place of a null
	}
}

// drop leaves out a member and one comma.
func (in *object) drop(m peek.Member) {
	cut := span{in.start + m.Start, in.start + m.End}
	if in.kept {
		cut.start--
	} else if !m.Last {
		cut.end++
	}
	in.edits = append(in.edits, edit{span: cut})
}

const byteOrderMark = "\uFEFF"

func hasByteOrderMark(body Body) bool {
	var head strings.Builder
	return body.WriteRange(&head, 0, min(body.Length(), int64(len(byteOrderMark)))) == nil && head.String() == byteOrderMark
}

// setScalar records a value of at most limit bytes. As in Triton, a list of one value stands for that value.
func (in *object) setScalar(name string, kind Kind, at span, limit int64) error {
	raw, err := in.read(name, at, limit)
	if value := strings.Trim(raw, "[] \t\r\n"); value != "" {
		in.set(name, kind, unquote(value))
	}
	return err
}

// read returns the JSON text of a value of at most limit bytes.
func (in *object) read(name string, at span, limit int64) (string, error) {
	if at.end-at.start > limit {
		return "", peek.BodyError(fmt.Sprintf("the value of %q is longer than %d bytes", name, limit))
	}
	var raw strings.Builder
	if err := in.body.WriteRange(&raw, at.start, at.end); err != nil {
		return "", err
	}
	return raw.String(), nil
}

// unquote returns the content of a JSON string, and any other text as it is.
func unquote(value string) string {
	if value[0] != '"' {
		return value
	}
	content := value
	_ = json.Unmarshal([]byte(value), &content) // several strings stay as they are
	return content
}

// WriteText writes the values of the kind Context, Prompt or Extra as they stand in the body.
func (r *Request) WriteText(w io.Writer, body Body, kind Kind) {
	for _, t := range r.texts {
		if t.kind == kind {
			_ = body.WriteRange(w, t.start, t.end) // a body that cannot be read is not sent either
		}
	}
}

// IsEdited reports whether the body has fields that the engine must not get as they are.
func (r *Request) IsEdited() bool { return len(r.edits) > 0 }

// WriteEdited writes the body that the engine may get.
func (r *Request) WriteEdited(w io.Writer, body Body) error {
	var from int64
	for _, e := range r.edits {
		if err := body.WriteRange(w, from, e.start); err != nil {
			return err
		}
		if _, err := io.WriteString(w, e.with); err != nil {
			return err
		}
		from = e.end
	}
	return body.WriteRange(w, from, body.Length())
}
