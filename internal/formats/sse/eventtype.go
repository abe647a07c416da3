package sse

import (
	"bytes"
	"regexp"
)

var (
	eventName   = regexp.MustCompile(`(?:^|[\r\n])event: ?([\w.]+)[\r\n]`)
	leadingType = regexp.MustCompile(`(?:^|[\r\n])data: ?\{\s*"type"\s*:\s*"([\w.]+)"`)
)

// PeekType returns the type that an event of an inference API declares in its first bytes, or "". It does not parse the
// data, and skips leading comments, of which a long silence leaves many.
func PeekType(event []byte) string {
	for len(event) > 0 && event[0] == ':' && bytes.IndexByte(event, '\n') > 0 {
		_, event, _ = bytes.Cut(event, []byte("\n"))
	}
	for _, re := range []*regexp.Regexp{eventName, leadingType} {
		if m := re.FindSubmatch(event[:min(len(event), 256)]); m != nil {
			return string(m[1])
		}
	}
	return ""
}
