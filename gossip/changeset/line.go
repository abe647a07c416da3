package changeset

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strconv"
)

// parseBatch decodes a line of a file. Package json would scan each body twice before it decodes the base64, which takes
// longer than all else in a command, so the form that [File] writes is cut up directly.
func parseBatch(text []byte) (b Batch, err error) {
	if certs, changes, found := bytes.Cut(text, []byte(`,"changes":[`)); found {
		signed, ok := cutSigned(changes)
		if ok && json.Unmarshal(append(bytes.Clone(certs), '}'), &b) == nil {
			b.Changes = signed
			return b, nil
		}
	}
	b = Batch{}
	err = json.Unmarshal(text, &b)
	return b, err
}

// cutSigned decodes the end of a batch after the opening bracket of its changes, unless that has any other form.
func cutSigned(rest []byte) (all []Signed, ok bool) {
	ok = true
	field := func(before, after string) []byte {
		inside, hasBefore := bytes.CutPrefix(rest, []byte(before))
		value, tail, hasAfter := bytes.Cut(inside, []byte(after))
		rest, ok = tail, ok && hasBefore && hasAfter
		return value
	}
	for more := true; more; rest, more = bytes.CutPrefix(rest, []byte(",")) {
		body, bodyErr := base64.StdEncoding.AppendDecode(nil, field(`{"body":"`, `"`))
		sig, sigErr := base64.StdEncoding.AppendDecode(nil, field(`,"sig":"`, `"`))
		cert, certErr := strconv.Atoi(string(field(`,"cert":`, `}`)))
		if !ok || bodyErr != nil || sigErr != nil || certErr != nil {
			return nil, false
		}
		all = append(all, Signed{body, sig, cert})
	}
	return all, string(rest) == "]}"
}
