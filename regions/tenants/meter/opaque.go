package meter

import "strings"

// Opaque measures the text in a response whose format is unknown. It takes any JSON string for generated text, wherever
// it stands in one or many documents, unless its key says otherwise. The zero value is ready to use.
type Opaque struct {
	scanner scanner
	hasKeys bool
	size    int64
}

// Scan reads the next bytes of the response. It uses constant memory.
func (o *Opaque) Scan(p []byte) {
	s := &o.scanner
	o.size += int64(len(p))
	for at := 0; at < len(p); at++ {
		switch c := p[at]; {
		case s.inString:
			at += s.readString(p[at:])
		case c == '"':
			s.inString, s.last.size = true, 0
		case c == ':' && s.last.size > 0:
			s.key, s.last.size = s.last, 0
			o.hasKeys = true
		case c > ' ' && s.last.size > 0:
			if !isLabelOrData(s.key.text()) {
				s.text += int64(s.last.size)
			}
			s.last.size = 0
		}
	}
}

// Tokens estimates the output of a response with the given Content-Type.
func (o *Opaque) Tokens(contentType string) int64 {
	isJSON := strings.Contains(contentType, "json")
	isPlain := strings.HasPrefix(contentType, "text/") || strings.Contains(contentType, "subrip")
	switch {
	case isJSON, isPlain && o.hasKeys:
		return estimate(o.scanner.text)
	case isPlain:
		return estimate(o.size)
	default:
		return 0
	}
}

// isLabelOrData reports whether the strings under key are not generated text.
func isLabelOrData(key []byte) bool {
	switch string(key) {
	case "id", "object", "type", "role", "model", "created_at", "finish_reason", "stop_reason", "system_fingerprint", "label",
		"url", "b64_json", "image", "images", "audio", "embedding", "embeddings", "data":
		return true
	default:
		return false
	}
}
