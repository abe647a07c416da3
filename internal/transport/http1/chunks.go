package http1

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
)

// maxFraming bounds the line before a chunk, and all trailers together.
const maxFraming = 4000

var errChunks = errors.New("the chunked encoding of the response is malformed")

// chunkDecoder decodes a chunked body (RFC 9112 section 7.1), however it is split into reads.
type chunkDecoder struct {
	left     uint64 // bytes of the current chunk that have yet to arrive
	expect   framingLine
	partial  []byte // start of a line, or all of the trailers so far
	trailer  http.Header
	overruns bool // bytes followed the end of the body
}

// framingLine is the kind of a line between chunks.
type framingLine uint8

const (
	sizeLine framingLine = iota
	endOfChunk
	trailerLine
)

// decode removes the framing from the next bytes, in place, and returns the rest. The error is io.EOF at
// the end of the body.
func (d *chunkDecoder) decode(p []byte) (data []byte, err error) {
	for len(p) > 0 && err == nil {
		if n := int(min(d.left, uint64(len(p)))); n > 0 {
			if data == nil {
				data = p[:n]
			} else {
				data = append(data, p[:n]...)
			}
			d.left, p = d.left-uint64(n), p[n:]
			continue
		}
		n := bytes.IndexByte(p, '\n') + 1
		switch {
		case n == 0 && len(d.partial)+len(p) <= maxFraming:
			d.partial = append(d.partial, p...)
			return data, nil
		case n == 0, len(d.partial)+n > maxFraming:
			return data, errChunks
		case d.partial != nil:
			err = d.line(append(d.partial, p[:n]...))
		default:
			err = d.line(p[:n])
		}
		p = p[n:]
	}
	d.overruns = len(p) > 0
	return data, err
}

// line handles a line that ends with LF. A line of the trailers is preceded by the earlier ones.
func (d *chunkDecoder) line(text []byte) (err error) {
	d.partial = nil
	content, ok := bytes.CutSuffix(text, []byte("\r\n"))
	switch {
	case !ok:
		return errChunks
	case d.expect == sizeLine:
		digits, extension, _ := bytes.Cut(content, []byte(";"))
		if extension == nil {
			digits = bytes.TrimRight(digits, " \t")
		}
		d.left, err = strconv.ParseUint(string(digits), 16, 63)
		if err != nil || len(digits) > 16 || bytes.IndexByte(extension, '\r') >= 0 {
			return errChunks
		}
		if d.expect = endOfChunk; d.left == 0 {
			d.expect = trailerLine
		}
		return nil
	case d.expect == endOfChunk && len(content) == 0:
		d.expect = sizeLine
		return nil
	case d.expect == endOfChunk:
		return errChunks
	case len(content) == 0:
		return io.EOF
	case content[len(content)-1] != '\n':
		d.partial = bytes.Clone(text)
		return nil
	}
	d.trailer = http.Header{}
	if length, ok := parseFields(string(text), d.trailer); !ok || length != noLength {
		return errChunks
	}
	return io.EOF
}
