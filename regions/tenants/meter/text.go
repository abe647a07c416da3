package meter

import (
	"bytes"
	"io"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// attachmentBytes is the size at which an attachment counts in an estimate. It corresponds to 1,024
// tokens, which is typical of an image.
const attachmentBytes = 1024 * bytesPerToken

// base64 has the bytes that continue a run. Some JSON encoders escape a slash, so a backslash does.
var base64 = jsontext.NewSet(`ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/\`)

// Text is a writer that measures the JSON text of a prompt. An image of a megabyte costs far fewer tokens than a
// megabyte of text, so an attachment counts with only its first attachmentBytes.
type Text struct {
	// Size is the number of bytes that count. To, if set, is sent them, and must not fail.
	Size int
	To   io.Writer

	run     int       // length of the current run of base64 characters
	before  lastBytes // that run
	written lastBytes // before the current write
}

// lastBytes holds the end of a text.
type lastBytes [16]byte

func (b lastBytes) followedBy(p []byte) lastBytes {
	p = p[max(0, len(p)-len(b)):]
	kept := copy(b[:], b[len(p):])
	copy(b[kept:], p)
	return b
}

// textMembers are the members whose strings the model reads as they are, even if they look like base64. The empty
// name stands for a prompt that is one string.
var textMembers = []string{"text", "content", ""}

// opensAttachment reports whether the text ends with the start of a data URL, or of a string that is not for reading.
func (b lastBytes) opensAttachment() bool {
	before, opensString := bytes.CutSuffix(b[:], []byte(`"`))
	if !opensString {
		return bytes.HasSuffix(before, []byte(";base64,"))
	}
	name := bytes.TrimRight(before, "\": [\x00")
	return !slices.Contains(textMembers, string(name[bytes.LastIndexByte(name, '"')+1:]))
}

// Write scans the next bytes. Only long runs matter, so it looks at few bytes of ordinary text.
func (t *Text) Write(p []byte) (int, error) {
	counted := 0
	for at := 0; at < len(p); {
		// The run is too short unless it reaches this far, so search backwards from there for its end.
		far := min(len(p), at+max(1, attachmentBytes-t.run))
		start := far
		for start > at && base64.Has(p[start-1]) {
			start--
		}
		if start > at {
			t.before = t.written.followedBy(p[:start])
			t.run = far - start
			at = far
			continue
		}
		far += base64.Run(p[far:])
		t.run += far - at
		if excess := min(far-at, t.run-attachmentBytes); excess > 0 && t.before.opensAttachment() {
			t.count(p[counted : far-excess])
			counted = far
		}
		at = far
	}
	t.count(p[counted:])
	t.written = t.written.followedBy(p)
	return len(p), nil
}

func (t *Text) count(p []byte) {
	t.Size += len(p)
	if t.To != nil {
		_, _ = t.To.Write(p)
	}
}
