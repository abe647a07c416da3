package answer

import (
	"encoding/json"
	"strings"
)

// hasOutput reports whether an event's data shows that the model has run. Role chunks and start
// events do not, because engines send them beforehand. Unknown formats count as output.
func hasOutput(data []byte) bool {
	var e struct {
		Type    string `json:"type"`
		Error   any    `json:"error"`
		Choices []struct {
			Text   string         `json:"text"`
			Finish string         `json:"finish_reason"`
			Delta  map[string]any `json:"delta"`
		} `json:"choices"`
	}
	if json.Unmarshal(data, &e) != nil {
		return len(data) > 0
	}
	if e.Error != nil || isPreamble(e.Type) {
		return false
	}
	for _, c := range e.Choices {
		if c.Text != "" || c.Finish != "" {
			return true
		}
		for name, v := range c.Delta {
			if list, ok := v.([]any); name != "role" && v != nil && v != "" && (!ok || len(list) > 0) {
				return true
			}
		}
	}
	return e.Choices == nil
}

// isPreamble reports whether events of a type can precede the first token.
func isPreamble(kind string) bool {
	switch kind {
	case "ping", "message_start", "content_block_start", "response.created", "response.queued", "response.in_progress":
		return true
	default:
		return strings.HasSuffix(kind, ".added")
	}
}
