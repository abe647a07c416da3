package rewrite

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

var errNoEnd = errors.New("the body does not end like a JSON object")

// WithMember returns a JSON object with one more string member. The member comes last, so that it overrides an
// earlier null of the same name. The object may end with at most 4 KiB of white space.
func WithMember(object *io.SectionReader, key, value string) (io.WriterTo, error) {
	const space = " \t\r\n"
	tail := make([]byte, min(object.Size(), 4<<10))
	start := object.Size() - int64(len(tail))
	if n, err := object.ReadAt(tail, start); n < len(tail) {
		return nil, err
	}
	tail, closed := bytes.CutSuffix(bytes.TrimRight(tail, space), []byte("}"))
	if tail = bytes.TrimRight(tail, space); !closed || len(tail) == 0 {
		return nil, errNoEnd
	}
	member, _ := json.Marshal(map[string]string{key: value}) // strings always marshal
	if member[0] = ','; tail[len(tail)-1] == '{' {
		member = member[1:]
	}
	return bufio.NewReader(io.MultiReader(io.NewSectionReader(object, 0, start+int64(len(tail))), bytes.NewReader(member))), nil
}
