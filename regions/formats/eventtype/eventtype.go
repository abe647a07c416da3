// Package eventtype finds the type of a server-sent event of an inference API without parsing its data.
package eventtype

import (
	"bytes"
	"regexp"
)

var (
	eventName   = regexp.MustCompile(`(?:^|[\r\n])event: ?([\w.]+)[\r\n]`)
	leadingType = regexp.MustCompile(`(?:^|[\r\n])data: ?\{\s*"type"\s*:\s*"([\w.]+)"`)
)

// Peek returns the type that an event declares in its first bytes, or "". It skips leading comments, of which a long
// silence leaves many.
func Peek(event []byte) string {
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
