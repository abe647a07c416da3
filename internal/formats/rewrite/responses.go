package rewrite

import (
	"bytes"
	"encoding/binary"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// maxResponseStart is how many bytes of a response are searched for its ID. Only names and an error's text precede that.
const maxResponseStart = 64 << 10

// WithoutPrefix is a writer of gRPC messages that removes a prefix from one string in each. Compressed messages pass unchanged.
type WithoutPrefix struct {
	To     io.Writer
	Prefix []byte
	// Path has the numbers of the fields that enclose the string, and then its own.
	Path []protowire.Number

	start []byte // of the current message, until it is complete
	left  int64  // bytes of the current message after its start
}

// Write implements io.Writer.
func (w *WithoutPrefix) Write(p []byte) (int, error) {
	for done := 0; done < len(p); {
		var n int
		var err error
		if rest := p[done:]; w.left > 0 {
			n, err = w.To.Write(rest[:min(int64(len(rest)), w.left)])
			w.left -= int64(n)
		} else {
			n, err = w.writeStart(rest)
		}
		if done += n; err != nil {
			return done, err
		}
	}
	return len(p), nil
}

// missing returns how many bytes the message's header lacks, or else its start.
func (w *WithoutPrefix) missing() int {
	if len(w.start) < prefixSize {
		return prefixSize - len(w.start)
	}
	return prefixSize + int(min(binary.BigEndian.Uint32(w.start[1:]), maxResponseStart)) - len(w.start)
}

// writeStart takes bytes for the start of a message, and passes that on once it is complete.
func (w *WithoutPrefix) writeStart(p []byte) (int, error) {
	n := min(len(p), w.missing())
	if w.start = append(w.start, p[:n]...); w.missing() > 0 {
		return n, nil
	}
	header, fields := w.start[:prefixSize], w.start[prefixSize:]
	w.left = int64(binary.BigEndian.Uint32(header[1:])) - int64(len(fields))
	if header[0] == 0 {
		fields = cutPrefix(fields, w.Path, w.Prefix)
		binary.BigEndian.PutUint32(header[1:], uint32(int64(len(fields))+w.left))
	}
	_, err := w.To.Write(w.start[:prefixSize+len(fields)])
	w.start = w.start[:0]
	return n, err
}

// cutPrefix removes prefix from the first value at path in the start of a message, in place.
func cutPrefix(start []byte, path []protowire.Number, prefix []byte) []byte {
	if len(path) == 0 {
		return bytes.TrimPrefix(start, prefix)
	}
	for at := 0; ; {
		number, wire, n := protowire.ConsumeTag(start[at:])
		if n < 0 {
			return start
		}
		if at += n; number == path[0] && wire == protowire.BytesType {
			size, n := protowire.ConsumeVarint(start[at:])
			if n < 0 {
				return start
			}
			content := start[at+n:]
			content, after := content[:min(size, uint64(len(content)))], content[min(size, uint64(len(content))):]
			edited := cutPrefix(content, path[1:], prefix)
			size -= uint64(len(content) - len(edited))
			return append(append(protowire.AppendVarint(start[:at], size), edited...), after...)
		}
		if n = protowire.ConsumeFieldValue(number, wire, start[at:]); n < 0 {
			return start
		}
		at += n
	}
}
