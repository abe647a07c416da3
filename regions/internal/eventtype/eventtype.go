// Package eventtype finds the type of a server-sent event of an inference API without parsing its data.
package eventtype

import "regexp"

var (
	eventName   = regexp.MustCompile(`(?:^|[\r\n])event: ?([\w.]+)[\r\n]`)
	leadingType = regexp.MustCompile(`(?:^|[\r\n])data: ?\{\s*"type"\s*:\s*"([\w.]+)"`)
)

// Peek returns the type that an event declares in its first bytes, or "".
func Peek(event []byte) string {
	for _, re := range []*regexp.Regexp{eventName, leadingType} {
		if m := re.FindSubmatch(event[:min(len(event), 256)]); m != nil {
			return string(m[1])
		}
	}
	return ""
}
