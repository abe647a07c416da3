package fields

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// maxEdits bounds the members that are respelled or left out of one body.
const maxEdits = 256

// Normalize writes a JSON object with each listed field in its usual spelling and only once, so that every engine
// reads it alike. It fails if a field has two different values. The result has yet to pass [Request.ScanJSON].
func Normalize(w io.Writer, body Body, own Names) error {
	n := normalizer{to: w, body: body, own: own, values: map[string]string{}}
	if hasByteOrderMark(body) {
		n.start = int64(len(byteOrderMark))
	}
	if err := body.WriteRange(&peek.Object{Triton: true, Member: n.member}, n.start, body.Length()); err != nil {
		return err
	}
	return body.WriteRange(w, n.copied, body.Length())
}

type normalizer struct {
	to     io.Writer
	body   Body
	own    Names
	start  int64             // where the scan began
	copied int64             // the body has been dealt with up to here
	values map[string]string // the digest of each listed field's value
	edits  int
}

func (n *normalizer) member(m peek.Member) error {
	kind, usual := n.own.kindOf(m.Name)
	if kind == Ordinary {
		return nil
	}
	value, err := digest(n.body, span{n.start + m.Value, n.start + m.End})
	if err != nil {
		return err
	}
	earlier, isRepeated := n.values[usual]
	n.values[usual] = value
	switch {
	case isRepeated && earlier != value:
		return peek.BodyError(fmt.Sprintf("the body has %q twice, with different values; send it once", usual))
	case isRepeated:
		return n.replace(span{m.Start - 1, m.End}, "") // with the comma before it
	case m.Name != usual:
		return n.replace(span{m.Start, m.Value}, `"`+usual+`":`)
	default:
		return nil
	}
}

// replace copies the body up to a part of the object, and writes text in that part's place.
func (n *normalizer) replace(part span, text string) error {
	n.edits++
	if n.edits > maxEdits {
		return peek.BodyError("the body repeats fields too often; send each once")
	}
	if err := n.body.WriteRange(n.to, n.copied, n.start+part.start); err != nil {
		return err
	}
	n.copied = n.start + part.end
	_, err := io.WriteString(n.to, text)
	return err
}

// digest identifies a value, without the white space that indentation leaves after it.
func digest(body Body, value span) (string, error) {
	var tail bytes.Buffer
	if err := body.WriteRange(&tail, max(value.start, value.end-maxScalar), value.end); err != nil {
		return "", err
	}
	value.end -= int64(tail.Len() - len(bytes.TrimRight(tail.Bytes(), " \t\r\n")))
	sum := sha256.New()
	err := body.WriteRange(sum, value.start, value.end)
	return string(sum.Sum(nil)), err
}
