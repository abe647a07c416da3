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

// MemberSize returns the number of bytes that [WithFirstMember] adds.
func MemberSize(key, value string) int64 { return int64(len(`"":"",`) + len(key) + len(value)) }

// WithFirstMember returns a reader of a JSON object that has members, with one more before them. Neither key nor value may
// need escaping. It passes large objects on without a copy.
func WithFirstMember(object io.ReadCloser, key, value string) io.ReadCloser {
	r := &firstMember{ReadCloser: object}
	r.head = append(append(append(append(append(r.room[:0], `{"`...), key...), `":"`...), value...), `",`...)
	return r
}

type firstMember struct {
	io.ReadCloser
	head   []byte // the unread part of what replaces the opening brace
	room   [64]byte
	opened bool // the object's opening brace has been read
}

// open reads up to the opening brace. White space before that is kept, after the new member.
func (r *firstMember) open() error {
	for !r.opened {
		r.head = append(r.head, 0)
		last := r.head[len(r.head)-1:]
		if _, err := io.ReadFull(r.ReadCloser, last); err != nil {
			return err
		}
		if r.opened = last[0] == '{'; r.opened {
			r.head = r.head[:len(r.head)-1]
		}
	}
	return nil
}

func (r *firstMember) Read(p []byte) (int, error) {
	if err := r.open(); err != nil {
		return 0, err
	}
	if len(r.head) == 0 {
		return r.ReadCloser.Read(p)
	}
	n := copy(p, r.head)
	r.head = r.head[n:]
	return n, nil
}

func (r *firstMember) WriteTo(w io.Writer) (int64, error) {
	if err := r.open(); err != nil {
		return 0, err
	}
	n, err := w.Write(r.head)
	if r.head = r.head[n:]; err != nil {
		return int64(n), err
	}
	rest, err := io.Copy(w, r.ReadCloser)
	return int64(n) + rest, err
}
